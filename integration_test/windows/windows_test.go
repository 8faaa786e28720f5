//go:build wine

// Package windows runs examples/quickstart for windows/amd64 under Wine. It needs the Debian packages wine, wine64
// and gcc-mingw-w64-x86-64:
//
//	go test -tags=wine ./integration_test/windows
//
// Wine ignores letter case in file names, as Windows does, but accepts colons. The test therefore checks the names itself.
package windows

import (
	"bytes"
	"context"
	"image"
	"image/jpeg"
	"image/png"
	"io"
	"io/fs"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/state"
)

func TestMain(m *testing.M) { natstest.Main(m) }

// TestGettingStarted shares one Wine installation and one data directory among its steps, because both are slow to create.
func TestGettingStarted(t *testing.T) {
	w, dir, addrs := setUpWine(t), t.TempDir(), natstest.Addrs(t, 3)
	url, first, second := "nats://"+addrs[0], addrs[1], addrs[2]
	startServer := func() func() { return w.start(t, dir, "LISTEN="+addrs[0], "HTTP_ADDR="+first) }

	kill := startServer()
	job := startJob(t, first)
	expectThumbnail(t, first, job)

	w.start(t, dir, "NATS_URL="+url, "HTTP_ADDR="+second)
	expectThumbnail(t, first, startJob(t, second))

	// The first node of this cluster runs on Linux, so only the server can tell that the files are on Windows.
	received := make(chan string, 16)
	for _, n := range [][2]string{{"web", "order"}, {"WEB", "Order"}} {
		node, err := join(t, url, "shop", n[0], n[1], received)
		check(t, err)
		defer node.Close()
	}
	sender, err := join(t, url, "shop", "sender", "", nil)
	check(t, err)
	defer sender.Close()
	check(t, sender.Send(t.Context(), cluster.Any(), cluster.Raw{Name: "order"}))
	check(t, sender.Send(t.Context(), cluster.To("WEB"), cluster.Raw{Name: "Order"}))
	expectMessages(t, received, "WEB Order", "web order")

	kill()
	startServer()
	expectThumbnail(t, first, job)
	expectThumbnail(t, first, startJob(t, first))
	expectThumbnail(t, second, startJob(t, second))
	checkFileNames(t, filepath.Join(dir, "data"), "w+thumbnail+make", "w+order", "w+Order=1", "n+web", "n+WEB=7")

	t.Run("a cluster or store that differs only in case is refused", func(t *testing.T) {
		_, err := join(t, url, "Photos", "web", "order", nil)
		expectCaseError(t, err)
		node, err := join(t, url, "stores", "web", "", nil)
		check(t, err)
		defer node.Close()
		_, err = state.Open[int](t.Context(), node, "carts")
		check(t, err)
		_, err = state.Open[int](t.Context(), node, "Carts")
		expectCaseError(t, err)
	})

	// With colons allowed and case ignored, Wine's file system is also a model of that of macOS.
	t.Run("an existing cluster keeps its names and refuses collisions", func(t *testing.T) {
		sender, err := join(t, url, "old", "sender", "", nil)
		check(t, err)
		defer sender.Close()
		js, err := jetstream.New(sender.Conn())
		check(t, err)
		_, err = js.CreateConsumer(t.Context(), "catga_old_WORK", jetstream.ConsumerConfig{Durable: "w:other", FilterSubject: "catga.old.work.other"})
		check(t, err)
		node, err := join(t, url, "old", "web", "order", nil)
		check(t, err)
		defer node.Close()
		_, err = js.Consumer(t.Context(), "catga_old_WORK", "w:order")
		check(t, err)

		_, err = join(t, url, "old", "other", "Order", nil)
		expectCaseError(t, err)
		_, err = join(t, url, "old", "WEB", "order", nil)
		expectCaseError(t, err)
	})
}

// join starts a node in this process. Unless kind is empty, the node reports each message of that kind to received.
func join(t *testing.T, url, name, id, kind string, received chan<- string) (*cluster.Node, error) {
	t.Helper()
	node, err := cluster.New(natstest.Dial(t, url), cluster.Config{Cluster: name, Node: id})
	check(t, err)
	if kind != "" {
		node.HandleRaw(kind, func(context.Context, *cluster.Msg[cluster.Raw]) (cluster.Raw, error) {
			select {
			case received <- id + " " + kind:
			default:
			}
			return cluster.Raw{}, nil
		})
	}
	if err := node.Join(t.Context()); err != nil {
		_ = node.Close()
		return nil, err
	}
	return node, nil
}

func expectMessages(t *testing.T, received <-chan string, want ...string) {
	t.Helper()
	var got []string
	for range want {
		select {
		case m := <-received:
			got = append(got, m)
		case <-time.After(time.Minute):
		}
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		t.Fatalf("handled %q, want %q", got, want)
	}
}

func expectCaseError(t *testing.T, err error) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), "only in letter case") {
		t.Errorf("got %v, want an error about letter case", err)
	}
}

// request repeats an HTTP request until it succeeds, because the program may still be starting or reconnecting.
func request(t *testing.T, method, url string, body []byte) []byte {
	t.Helper()
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: time.Minute}
	for deadline := time.Now().Add(2 * time.Minute); ; {
		r, err := http.NewRequestWithContext(t.Context(), method, url, bytes.NewReader(body))
		check(t, err)
		var text []byte
		reply, err := client.Do(r)
		if err == nil {
			text, err = io.ReadAll(reply.Body)
			check(t, reply.Body.Close())
			if err == nil && reply.StatusCode == http.StatusOK {
				return text
			}
		}
		if time.Now().After(deadline) {
			t.Fatalf("%s %s: %v %s", method, url, err, text)
		}
		time.Sleep(200 * time.Millisecond) // The program gives no other sign that it is ready.
	}
}

func startJob(t *testing.T, addr string) (id string) {
	t.Helper()
	var photo bytes.Buffer
	check(t, png.Encode(&photo, image.NewGray(image.Rect(0, 0, 400, 200))))
	return strings.TrimSpace(string(request(t, http.MethodPost, "http://"+addr+"/thumbnails", photo.Bytes())))
}

func expectThumbnail(t *testing.T, addr, id string) {
	t.Helper()
	c, err := jpeg.DecodeConfig(bytes.NewReader(request(t, http.MethodGet, "http://"+addr+"/thumbnails/"+id, nil)))
	if err != nil || c.Width != 200 || c.Height != 100 {
		t.Fatalf("the thumbnail is %d x %d, %v", c.Width, c.Height, err)
	}
}

// illegalOnWindows matches reserved characters, a trailing dot or space, and the names of devices.
var illegalOnWindows = regexp.MustCompile(`[<>:"/\\|?*\x00-\x1f]|[. ]$|(?i)^(con|prn|aux|nul|com\d|lpt\d)(\.|$)`)

// checkFileNames checks that Windows accepts every name below dir and can tell them apart, and that want are among them.
func checkFileNames(t *testing.T, dir string, want ...string) {
	t.Helper()
	paths := map[string]string{}
	check(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if len(d.Name()) > 255 || illegalOnWindows.MatchString(d.Name()) {
			t.Errorf("Windows rejects the name of %s", path)
		}
		if other, ok := paths[strings.ToLower(path)]; ok {
			t.Errorf("%s and %s are one file on Windows", path, other)
		}
		paths[strings.ToLower(path)] = path
		want = slices.DeleteFunc(want, func(name string) bool { return name == d.Name() })
		return nil
	}))
	if len(want) > 0 {
		t.Errorf("%s has no directories for the consumers %q", dir, want)
	}
}
