package natsio

import (
	"errors"
	"fmt"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/outcome"
)

// Fullness says which limit made NATS refuse a write.
type Fullness int

const (
	// NotFull means that the write succeeded or failed for another reason.
	NotFull Fullness = iota
	// StreamFull means that the stream has reached its limit of bytes or messages. The server checks it last, so the
	// write was not a duplicate and its expected revision was right.
	StreamFull
	// AccountFull means that the account has used up its storage, possibly in streams that are not Catga's. The server
	// may check it first, so the refusal says nothing about earlier attempts or revisions.
	AccountFull
	// ServerFull is like AccountFull for the server that leads the stream. In a NATS cluster, that server steps down.
	ServerFull
)

// FullnessOf classifies the error of a write. It is the only function that decides whether an error means "full".
func FullnessOf(err error) Fullness {
	api, ok := errors.AsType[*jetstream.APIError](err)
	switch {
	case !ok && errors.Is(err, outcome.ErrFull): // Catga itself has refused the write.
		return StreamFull
	case !ok:
		return NotFull
	}
	switch api.ErrorCode {
	case codeStoreFailed: // The same code reports a store that is closing.
		if strings.HasPrefix(api.Description, "maximum ") {
			return StreamFull
		}
	case codeAccountResources:
		return AccountFull
	case codeServerResources, codeMemoryResources, codeStorageResources:
		return ServerFull
	}
	return NotFull
}

// IsFull reports whether a write failed because the stream, the account or the server is full.
func IsFull(err error) bool { return FullnessOf(err) != NotFull }

// IsAccountOrServerFull reports whether a write failed for a reason that makes writes to other streams fail too.
func IsAccountOrServerFull(err error) bool { return FullnessOf(err) >= AccountFull }

// ExplainFull wraps the error of a write in [outcome.ErrFull] and adds advice, if it means "full". Otherwise it returns
// err. The text in stream names the stream and may say how to free space in it.
func ExplainFull(err error, stream string) error {
	if errors.Is(err, outcome.ErrFull) {
		return err
	}
	switch FullnessOf(err) {
	case StreamFull:
		return fmt.Errorf("%w: %s (%w)", outcome.ErrFull, stream, err)
	case AccountFull:
		return fmt.Errorf("%w: the NATS account has no storage left: shrink the largest stream in `nats stream report`, "+
			"or raise the account's limit (%w)", outcome.ErrFull, err)
	case ServerFull:
		return fmt.Errorf("%w: the NATS server has no storage left: shrink the largest stream in `nats stream report`, "+
			"or raise max_file_store or max_memory_store (%w)", outcome.ErrFull, err)
	default:
		return err
	}
}
