package read

import (
	"fmt"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
)

// The removal shifts the offsets of the second reply by more than the overlap.
func TestListSubjectsSkipsNoneWhileOthersAreRemoved(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		const removed, kept = 3 * subjectSample, subjectsPerReply
		nc := natstest.Memory(t).Dial(t)
		js, _ := jetstream.New(nc)
		stream := natstest.CreateStream(t, js, jetstream.StreamConfig{Name: "S", Subjects: []string{"s.>"}, Storage: jetstream.MemoryStorage})
		for i := range removed + kept {
			subject := fmt.Sprint("s.kept.", i)
			if i < removed {
				subject = fmt.Sprint("s.early.", i)
			}

			err := nc.Publish(subject, nil)
			if i%1000 == 0 { // The server drops what it cannot queue.
				_, err = js.Publish(t.Context(), "s.early.0", nil)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		if _, err := js.Publish(t.Context(), "s.early.0", nil); err != nil {
			t.Fatal(err)
		}

		seen := map[string]bool{}
		err := ListSubjects(t.Context(), nc, "S", ">", ListingSize{}, func(subject string) (err error) {
			if len(seen) == 0 {
				err = stream.Purge(t.Context(), jetstream.WithPurgeSubject("s.early.>"))
			}
			seen[subject] = true
			return err
		})
		if err != nil || len(seen) != removed+kept {
			t.Errorf("ListSubjects() has visited %d subjects (%v), want %d", len(seen), err, removed+kept)
		}
	})
}
