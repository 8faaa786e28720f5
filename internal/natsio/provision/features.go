package provision

import (
	"context"
	"slices"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/wire"
)

// Features are optional settings of a stream.
type Features struct {
	Batches bool
	Refusal bool // A full stream refuses messages instead of evicting the oldest.
	TTLs    bool // NATS cannot turn them off again, and refuses every later update that omits the setting.
}

// Enable turns on the features that a stream lacks, and reports whether there were any.
func Enable(ctx context.Context, js jetstream.JetStream, c wire.Cluster, have *jetstream.StreamInfo, f Features) (bool, error) {
	wasLacking := false
	enable := func(have *jetstream.StreamInfo, want *jetstream.StreamConfig) error {
		want.AllowAtomicPublish = want.AllowAtomicPublish || f.Batches
		want.AllowMsgTTL = want.AllowMsgTTL || f.TTLs
		if f.Refusal {
			want.Discard = jetstream.DiscardNew
		}

		old := have.Config
		if want.AllowAtomicPublish == old.AllowAtomicPublish && want.AllowMsgTTL == old.AllowMsgTTL && want.Discard == old.Discard {
			return ErrUnchanged
		}

		wasLacking = true
		return nil
	}

	_, err := Change{Cluster: c, Edit: enable}.Apply(ctx, js, have)
	return wasLacking && err == nil, err
}

// Upgrade enables the features that a stream of an earlier release, or one that an operator created, may lack. It reports
// whether it changed the stream. A state store gets TTLs only on demand, because UpdateKeyValue of nats.go omits them.
func Upgrade(ctx context.Context, js jetstream.JetStream, c wire.Cluster, have *jetstream.StreamInfo) (bool, error) {
	var f Features
	_, l, isInLayout := wire.ParseStream(have.Config.Name)
	if isInLayout {
		f.Batches = slices.Contains([]wire.Stream{wire.Work, wire.Mail, wire.Keys, wire.Topics, wire.Jobs}, l.Stream)
		f.TTLs = l.Stream == wire.Later
	} else {
		f.Batches = have.Config.PersistMode != jetstream.AsyncPersistMode && have.Config.Mirror == nil
	}
	return Enable(ctx, js, c, have, f)
}
