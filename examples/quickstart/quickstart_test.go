package main

import (
	"bytes"
	"fmt"
	"image"
	"image/color"
	"image/jpeg"
	"image/png"
	"io"
	"math/rand/v2"
	"net/http"
	"os/exec"
	"strings"
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) {
	natstest.AsProgram(main)
	natstest.Main(m)
}

// photo returns a picture that takes some time to shrink.
func photo(t *testing.T, width, height int) []byte {
	t.Helper()
	p := image.NewRGBA(image.Rect(0, 0, width, height))
	for i := range width * height {
		p.Set(i%width, i/width, color.Gray{uint8(rand.N(256))})
	}
	var out bytes.Buffer
	if err := png.Encode(&out, p); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

// A photo that is one pixel wide must not be scaled up to a huge thumbnail.
func TestThinPhoto(t *testing.T) {
	small, err := thumbnail(t.Context(), &cluster.Msg[MakeThumbnail]{Body: MakeThumbnail{photo(t, 1, 2000)}})
	if err != nil {
		t.Fatal(err)
	}
	if c, err := jpeg.DecodeConfig(bytes.NewReader(small)); err != nil || c.Width != 1 || c.Height != 200 {
		t.Errorf("%d x %d, %v", c.Width, c.Height, err)
	}
}

// TestGettingStarted follows examples/README.md: three processes make thumbnails, and one of them is killed.
func TestGettingStarted(t *testing.T) {
	const photos = 20
	addrs, dir := natstest.Addrs(t, 4), t.TempDir()
	client := &http.Client{Transport: &http.Transport{}}
	t.Cleanup(client.CloseIdleConnections)
	request := func(method, url string, body []byte) (int, string) {
		r, err := http.NewRequestWithContext(t.Context(), method, "http://"+url, bytes.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		answer, err := client.Do(r)
		if err != nil {
			return 0, err.Error()
		}
		defer answer.Body.Close()
		text, err := io.ReadAll(answer.Body)
		if err != nil {
			t.Error(err)
		}
		return answer.StatusCode, strings.TrimSpace(string(text))
	}

	var processes []*exec.Cmd
	for i := range 3 {
		cmd := natstest.Command(t.Context())
		cmd.Dir, cmd.Stderr = dir, t.Output()
		cmd.Env = append(cmd.Env, "HTTP_ADDR="+addrs[i], "LISTEN="+addrs[3])
		if i > 0 {
			cmd.Env = append(cmd.Env, "NATS_URL=nats://"+addrs[3])
		}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = cmd.Wait() })
		processes = append(processes, cmd)
		natstest.Eventually(t, fmt.Sprint("process ", i, " answers"), func() bool {
			status, _ := request("GET", addrs[i]+"/thumbnails/none", nil)
			return status == http.StatusNotFound
		})
	}

	p, ids := photo(t, 240, 180), make([]string, photos)
	for i := range ids {
		status := 0
		if status, ids[i] = request("POST", addrs[1]+"/thumbnails", p); status != http.StatusOK {
			t.Fatalf("photo %d: %d %s", i, status, ids[i])
		}
		if i == photos/2 {
			if err := processes[2].Process.Kill(); err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, id := range ids {
		status, small := request("GET", addrs[0]+"/thumbnails/"+id, nil)
		if c, err := jpeg.DecodeConfig(strings.NewReader(small)); status != http.StatusOK || err != nil || c.Width != 200 || c.Height != 150 {
			t.Errorf("%s: status %d, %d x %d, %v", id, status, c.Width, c.Height, err)
		}
		if _, is := request("GET", addrs[1]+"/thumbnails/"+id+"/status", nil); !strings.HasPrefix(is, "done ") {
			t.Errorf("%s is %s", id, is)
		}
	}

	for name, body := range map[string][]byte{"no photo": []byte("text"), "too large": make([]byte, 2<<20)} {
		status, text := request("POST", addrs[0]+"/thumbnails", body)
		if name == "no photo" {
			status, text = request("GET", addrs[0]+"/thumbnails/"+text, nil)
		}
		if want := map[string]int{"no photo": http.StatusUnsupportedMediaType, "too large": http.StatusRequestEntityTooLarge}[name]; status != want {
			t.Errorf("%s: %d %s, want %d", name, status, text, want)
		}
	}
}
