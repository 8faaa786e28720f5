package cases_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/routing/stats"
)

// The tests in this file make a Linux directory answer the probes of package provision as Windows or macOS would.
// integration_test/windows runs the same scenarios against a Windows server.

// fileServer is an embedded server with the streams of the cluster "shop" and no consumers.
type fileServer struct {
	t       *testing.T
	srv     *embedded.Server
	dir     string
	sender  *cluster.Node
	handled chan string
}

func startFileServer(t *testing.T) *fileServer {
	s := &fileServer{t: t, dir: t.TempDir(), handled: make(chan string, 16)}
	var err error
	s.srv, err = embedded.Start(t.Context(), embedded.Config{Dir: s.dir})
	check(t, err)
	t.Cleanup(func() { _ = s.srv.Close() })
	s.sender, err = s.join(cluster.Config{Node: "sender"})
	check(t, err)
	return s
}

func (s *fileServer) join(cfg cluster.Config, kinds ...string) (*cluster.Node, error) {
	cfg.Cluster = "shop"
	node, err := cluster.New(s.srv.Conn(), cfg)
	check(s.t, err)
	s.t.Cleanup(func() { _ = node.Close() })
	for _, kind := range kinds {
		node.HandleRaw(kind, func(context.Context, *cluster.Msg[cluster.Raw]) (cluster.Raw, error) {
			s.handled <- cfg.Node + " " + kind
			return cluster.Raw{}, nil
		})
	}
	return node, node.Join(s.t.Context())
}

func (s *fileServer) mustJoin(id string, kinds ...string) *cluster.Node {
	s.t.Helper()
	node, err := s.join(cluster.Config{Node: id}, kinds...)
	check(s.t, err)
	return node
}

func (s *fileServer) consumerDir(stream wire.Stream) string {
	dirs, err := filepath.Glob(filepath.Join(s.dir, "jetstream", "*", "streams", wire.Cluster("shop").Stream(stream), "obs"))
	if err != nil || len(dirs) != 1 {
		s.t.Fatalf("directories of %s: %q, %v", stream, dirs, err)
	}
	return dirs[0]
}

// rejectName puts a file where the directory of a consumer of MAIL belongs.
func (s *fileServer) rejectName(consumer string) {
	check(s.t, os.WriteFile(filepath.Join(s.consumerDir(wire.Mail), consumer), nil, 0o600))
}

// actLikeWindows makes the server reject the unportable name with which a node probes it.
func (s *fileServer) actLikeWindows(node string) {
	_, _, unportable := wire.ProbeConsumers(node)
	s.rejectName(unportable)
}

// actLikeMacOS makes the two names with which a node probes a stream refer to one directory.
func (s *fileServer) actLikeMacOS(stream wire.Stream, node string) {
	lower, upper, _ := wire.ProbeConsumers(node)
	check(s.t, os.Symlink(lower, filepath.Join(s.consumerDir(stream), upper)))
}

func (s *fileServer) expectConsumers(stream wire.Stream, want ...string) {
	s.t.Helper()
	entries, err := os.ReadDir(s.consumerDir(stream))
	check(s.t, err)
	var got []string
	for _, e := range entries {
		if e.IsDir() {
			got = append(got, e.Name())
		}
	}
	if !slices.Equal(got, want) {
		s.t.Errorf("%s has the consumers %q, want %q", stream, got, want)
	}
}

func (s *fileServer) expectHandled(to cluster.Target, kind, want string) {
	s.t.Helper()
	check(s.t, s.sender.Send(s.t.Context(), to, cluster.Raw{Name: kind}))
	natstest.Eventually(s.t, "the message is handled", func() bool { return len(s.handled) > 0 })
	if got := <-s.handled; got != want {
		s.t.Errorf("handled as %q, want %q", got, want)
	}
}

func TestWindowsServerGetsPortableNames(t *testing.T) {
	natstest.Scenario(t)
	s := startFileServer(t)
	s.actLikeWindows("web")
	web := s.mustJoin("web", "order.place")
	// The probe of this node would succeed, so it must follow the recorded choice.
	s.mustJoin("Web", "Order.place")

	s.expectConsumers(wire.Work, "w+Order+place=1", "w+order+place")
	s.expectConsumers(wire.Mail, "n+Web=1", "n+web")
	s.expectConsumers(wire.Fanout, "n+Web=1", "n+web")
	s.expectHandled(cluster.Any(), "order.place", "web order.place")
	s.expectHandled(cluster.To("Web"), "Order.place", "Web Order.place")
	s.expectHandled(cluster.All(), "Order.place", "Web Order.place")

	// The sender joined before the choice was made, and must still find the consumer of a kind whose handlers have left.
	check(t, web.Leave(t.Context()))
	check(t, s.sender.Send(t.Context(), cluster.Any(), cluster.Raw{Name: "order.place"}))
	natstest.Eventually(t, "the overview counts only the message that is waiting", func() bool {
		o, err := s.sender.Overview(t.Context())
		return err == nil && slices.ContainsFunc(o.Kinds, func(k stats.KindOverview) bool { return k.Kind == "order.place" && k.Waiting == 1 })
	})
}

func TestPortableNamesOutliveTheStream(t *testing.T) {
	natstest.Scenario(t)
	s := startFileServer(t)
	s.actLikeWindows("web")
	web := s.mustJoin("web", "order")
	js, err := jetstream.New(s.srv.Conn())
	check(t, err)
	check(t, js.DeleteStream(t.Context(), "catga_shop_WORK"))
	check(t, web.Send(t.Context(), cluster.Any(), cluster.Raw{Name: "order"}))
	work, err := js.Stream(t.Context(), "catga_shop_WORK")
	check(t, err)
	if got := work.CachedInfo().Config.Metadata["catga.consumer-names"]; got != "portable" {
		t.Errorf("the new stream records %q", got)
	}
}

func TestExistingClusterKeepsItsNames(t *testing.T) {
	natstest.Scenario(t)
	s := startFileServer(t)
	s.mustJoin("a", "order")
	s.actLikeWindows("b")
	s.mustJoin("b", "order")
	s.expectConsumers(wire.Work, "w:order")
	s.expectConsumers(wire.Mail, "n:a", "n:b")
}

func TestBrokenDiskIsNotTakenForWindows(t *testing.T) {
	natstest.Scenario(t)
	s := startFileServer(t)
	portable, _, unportable := wire.ProbeConsumers("web")
	s.rejectName(portable)
	s.rejectName(unportable)
	s.mustJoin("web", "order")
	s.expectConsumers(wire.Work, "w:order")
}

func TestPortableNamesNeedProvisioning(t *testing.T) {
	natstest.Scenario(t)
	s := startFileServer(t)
	s.actLikeWindows("web")
	_, err := s.join(cluster.Config{Node: "web", NoProvision: true}, "order")
	if !errors.Is(err, cluster.ErrDiffers) || !strings.Contains(err.Error(), "--metadata=catga.consumer-names=portable") {
		t.Errorf("got %v, want the command that records the names", err)
	}
}

func TestNamesThatDifferOnlyInCase(t *testing.T) {
	natstest.Scenario(t)
	s := startFileServer(t)
	s.mustJoin("web", "order")
	s.actLikeMacOS(wire.Work, "a")
	s.actLikeMacOS(wire.Work, "b")
	s.actLikeMacOS(wire.Mail, "WEB")
	for id, kinds := range map[string][]string{"a": {"Order"}, "b": {"mail", "Mail"}, "WEB": {"order"}} {
		if _, err := s.join(cluster.Config{Node: id}, kinds...); err == nil || !strings.Contains(err.Error(), "only in letter case") {
			t.Errorf("node %s with %q: got %v, want an error about letter case", id, kinds, err)
		}
	}
	s.expectConsumers(wire.Work, "w:order")

	// A file system that tells the names apart accepts them.
	s.mustJoin("Web", "Order")
	s.expectConsumers(wire.Work, "w:Order", "w:order")
	s.expectConsumers(wire.Mail, "n:Web", "n:web")
	other, err := cluster.New(s.srv.Conn(), cluster.Config{Cluster: "Shop"})
	check(t, err)
	defer other.Close()
	check(t, other.Join(t.Context()))
}

func TestNameDiffersOnlyInCaseFromADormantNode(t *testing.T) {
	natstest.Scenario(t)
	s := startFileServer(t)
	web, err := s.join(cluster.Config{Node: "web"}, "order")
	check(t, err)
	check(t, web.Leave(t.Context()))
	js, err := jetstream.New(s.srv.Conn())
	check(t, err)
	check(t, js.DeleteConsumer(t.Context(), wire.Cluster(web.Cluster()).Stream(wire.Mail), "n:web"))

	s.actLikeMacOS(wire.Fanout, "WEB")
	if _, err := s.join(cluster.Config{Node: "WEB"}, "order"); err == nil || !strings.Contains(err.Error(), "only in letter case") {
		t.Errorf("got %v, want an error about letter case", err)
	}
}
