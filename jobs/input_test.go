package jobs_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/job/jobstore"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/jobs"
)

// handleNewsletters returns each input as the result. The job "continues" first changes its input.
func handleNewsletters(opts ...cluster.HandleOption) func(*cluster.Node) {
	return func(n *cluster.Node) {
		jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[newsletter]) (string, error) {
			if m.ID == "continues" && !strings.HasSuffix(m.Body.Text, "!") {
				return "", jobs.Continue(ctx, newsletter{m.Body.Text + "!"})
			}
			return m.Body.Text, nil
		}, opts...)
	}
}

func wantNewsletter(t *testing.T, n *cluster.Node, id, want string) {
	t.Helper()
	if got, err := jobs.Input[newsletter](t.Context(), n, id); got.Text != want {
		t.Errorf("the input of %s has %d bytes (%v), want %d", id, len(got.Text), err, len(want))
	}
}

func wantNoInputParts(t *testing.T, n *cluster.Node) {
	t.Helper()
	for subject := range listJobSubjects(t, openStream(t, n, wire.Jobs)) {
		if strings.Contains(subject, "-i") {
			t.Errorf("%s has outlived its job", subject)
		}
	}
}

func TestKeptInputLivesAsLongAsItsJob(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		ctx, c := t.Context(), clustertest.New(t)
		n := c.Node("n", handleNewsletters(jobs.Retention(2*time.Minute)))
		text, largest := strings.Repeat("é", 3000), strings.Repeat("x", int(n.Conn().MaxPayload())-4096)
		m := newsletter{text}
		start(t, n, "largest", newsletter{largest})
		start(t, n, "continues", m)
		start(t, n, "merged", newsletter{text + "old"}, jobs.Coalesce(), cluster.After(time.Second))
		start(t, n, "merged", m, jobs.Coalesce())
		for range 2 {
			start(t, n, "canceled", &m, cluster.After(day), jobs.ReplaceFailed())
			start(t, n, "canceled", m)
			wantNewsletter(t, n, "canceled", text)
			wantError(t, jobs.Cancel(ctx, n, "canceled"), nil)
		}
		wantError(t, n.Send(ctx, cluster.Any(), m, cluster.ID("plain")), nil)
		var items []jobs.BatchItem
		for i := range 10 {
			items = append(items, jobs.BatchItem{ID: fmt.Sprint("batch ", i), Message: m})
		}
		wantError(t, jobs.StartBatch(ctx, n, items), nil)
		packed, err := jobs.Pack(ctx, n, "packed", cluster.Any(), m, cluster.After(time.Second))
		wantError(t, err, nil)
		wantError(t, jobs.SendPacked(ctx, n, []cluster.Packed{packed}), nil)
		wantNewsletter(t, n, "packed", text)
		time.Sleep(110 * time.Second) // The retention is nearly over.
		for _, id := range []string{"merged", "canceled", "plain", "batch 9", "packed"} {
			wantNewsletter(t, n, id, text)
		}
		wantNewsletter(t, n, "continues", text+"!")
		wantNewsletter(t, n, "largest", largest)
		wantFlow(t, n, "largest", jobs.Done, "xxx")
		if !strings.Contains(inspect(t, n, "plain").Input, text) {
			t.Error("Inspect lacks the input")
		}
		wantError(t, jobs.Delete(ctx, n, "canceled"), nil)
		time.Sleep(80 * time.Second) // The other jobs expire.
		wantNoInputParts(t, n)
	})
}

func TestKeptInputCanBeDiscarded(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		n := clustertest.New(t).Node("n", handleNewsletters(jobs.DiscardInput()))
		start(t, n, "x", newsletter{strings.Repeat("x", 5000)})
		time.Sleep(5 * time.Second)
		_, err := jobs.Input[newsletter](t.Context(), n, "x")
		wantError(t, err, jobs.ErrNoInput)
		wantNoInputParts(t, n)
	})
}

func TestInputIsKeptInACrowdedBucket(t *testing.T) {
	runWithSmallBucket(t, func(b *smallBucket) {
		b.startWorker("")
		n := b.join("n", handleNewsletters())
		for _, size := range []int{100_000, 5000, 10} {
			id, text := fmt.Sprint(size), strings.Repeat("x", size)
			start(b.t, n, id, newsletter{text})
			b.run("row " + id)
			time.Sleep(2 * time.Second) // The bucket is measured again.
			wantNewsletter(b.t, n, id, text)
		}
		_, err := jobs.Input[row](b.t.Context(), n, "row 10")
		wantError(b.t, err, jobs.ErrNoInput)
	})
}

func TestInterruptedStartOfALargeJobRuns(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		c := clustertest.New(t)
		n := c.Node("n", func(n *cluster.Node) {
			handleNewsletters()(n)
			handleByID(nil)(n)
		})
		interrupt := func(id string, m cluster.Message, write int) {
			web := c.Node(id, nil)
			start(t, web, "before "+id, flow{})
			c.KillAtWrite(id, write)
			wantError(t, jobs.Start(t.Context(), web, id, cluster.Any(), m), cluster.ErrUnknown)
		}
		interrupt("spare", flow{strings.Repeat("x", 5000)}, 2)
		interrupt("kept", newsletter{strings.Repeat("x", 50_000)}, 3)
		time.Sleep(2 * time.Minute)
		wantFlow(t, n, "spare", jobs.Done, "true")
		wantFlow(t, n, "kept", jobs.Done, "xxx")
	})
}

func TestLostJobResumesWithItsLargeInput(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		ctx, n := t.Context(), clustertest.New(t).Node("n", handleNewsletters())
		text := strings.Repeat("x", 5000)
		records := jobstore.New(jobstore.Config{NC: n.Conn(), Cluster: wire.Cluster(n.Cluster())})
		wantError(t, n.PauseKind(ctx, newsletter{}.Kind()), nil)
		for _, id := range []string{"retried", "pushed"} {
			start(t, n, id, newsletter{text})
			_, err := records.Update(ctx, id, jobrecord.Lose{})
			wantError(t, err, nil)
			wantFlow(t, n, id, jobs.Failed, "lost")
		}
		wantError(t, jobs.Retry(ctx, n, "retried"), nil)
		wantError(t, jobs.PushOrStart(ctx, n, "pushed", "item", 1, cluster.Any(), newsletter{"other"}), nil)
		for _, id := range []string{"retried", "pushed"} {
			wantFlow(t, n, id, jobs.Waiting, "")
			wantNewsletter(t, n, id, text)
		}
	})
}
