package filestore

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

// A program can link a newer nats-server, whose files must not be mistaken for an empty stream or an empty store.
func TestUnknownFilesCountAsData(t *testing.T) {
	for files, isData := range map[string]bool{
		"streams/S/meta.inf": false,
		"streams/S/meta.key streams/S/meta.inf streams/S/meta.sum.tmp": false,
		"streams/S/msgs/1.key":                    false,
		"streams/S/meta.inf streams/S/msgs/1.blk": true,
		"streams/S/meta.inf streams/S/segments/1": true,
		"streams/S/stream.db":                     true,
		"streams2/S/meta.inf":                     true,
	} {
		tree := fstest.MapFS{}
		for name := range strings.FieldsSeq(files) {
			tree["$G/"+name] = &fstest.MapFile{Data: []byte("x")}
		}
		s := New(t.TempDir())
		if err := os.CopyFS(s.root, tree); err != nil {
			t.Fatal(err)
		}
		removed := s.RemoveIncompleteStreams()
		if got := HasStreams(s.root); got != isData {
			t.Errorf("%s: HasStreams is %v after the removal of %v", files, got, removed)
		}
	}
}
