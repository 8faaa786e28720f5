package dashboard

import (
	"errors"
	"fmt"
	"net/http"
	"unicode/utf8"

	"github.com/catga/catga-go/internal/inspect/directories"
	"github.com/catga/catga-go/internal/wire"
)

// maxPrefixBytes is the length of the longest key. The prefix is sent to every owner.
const maxPrefixBytes = 1000

// presenceSearch is the response of GET presence/{name} for a viewer with [Bodies].
type presenceSearch struct {
	directories.Directory
	Matches int             `json:"matches"`
	Entries []presenceEntry `json:"entries"`
}

type presenceEntry struct {
	Key     string `json:"key"`
	Value   string `json:"value"` // It is JSON in a string, because JavaScript would round large numbers.
	Node    string `json:"node"`
	ID      string `json:"id"`
	Unready bool   `json:"unready"`
}

func (i *Inspector) newDirectoryReader() directories.Reader {
	return directories.Reader{
		Conn:    i.node.Conn(),
		Cluster: wire.Cluster(i.node.Cluster()),
		View:    i.node.View(),
	}
}

func (h *handler) serveDirectories(r *http.Request) (any, error) {
	all, err := h.inspector.newDirectoryReader().List(r.Context())
	return map[string]any{"directories": all}, err
}

func (h *handler) serveDirectory(r *http.Request) (any, error) {
	q := h.parseQuery(r, []string{"limit"}, []string{"prefix"})
	search := directories.Query{Prefix: q.text("prefix"), Limit: q.pageSize()}
	if len(search.Prefix) > maxPrefixBytes || !utf8.ValidString(search.Prefix) {
		q.fail("The prefix must be UTF-8 text of up to %d bytes, like a key.", maxPrefixBytes)
	}
	if q.err != nil {
		return nil, q.err
	}

	showsEntries := h.isAllowed(r, Bodies)
	if !showsEntries {
		search = directories.Query{}
	}

	name := r.PathValue("name")
	d, err := h.inspector.newDirectoryReader().Search(r.Context(), name, search)
	if errors.Is(err, directories.ErrNotFound) {
		return nil, &Problem{http.StatusNotFound, "not_found", fmt.Sprintf("No member has the directory %.200q.", name)}
	}
	if err != nil || !showsEntries {
		return d, err
	}

	entries := make([]presenceEntry, len(d.Entries))
	for i, e := range d.Entries {
		entries[i] = presenceEntry{e.Key, string(e.Value), e.Node, fmt.Sprintf("%s.%d", e.Node, e.ID), e.IsUnready}
	}
	return presenceSearch{d, d.Matches, entries}, nil
}
