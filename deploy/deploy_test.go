//go:build linux

// Package deploy checks the files for Docker and systemd. It is a module of its own, so that nobody else needs its libraries.
package deploy

import (
	"cmp"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/compose-spec/compose-go/v2/cli"
	"github.com/compose-spec/compose-go/v2/types"
)

func read(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// instruction returns what the Dockerfile says after a word.
func instruction(t *testing.T, word string) string {
	t.Helper()
	m := regexp.MustCompile(`(?m)^` + word + `(.*)$`).FindStringSubmatch(read(t, "Dockerfile"))
	if m == nil {
		t.Fatalf("the Dockerfile has no %q", word)
	}
	return m[1]
}

// image does what the Dockerfile says, and returns the folder that is / in a container.
func image(t *testing.T, program string) string {
	t.Helper()
	root := t.TempDir()
	for _, dir := range []string{"data", "usr/local/bin"} {
		if err := os.MkdirAll(filepath.Join(root, dir), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	build := "CGO_ENABLED=0 go build" + instruction(t, "RUN CGO_ENABLED=0 go build")
	cmd := exec.CommandContext(t.Context(), "sh", "-c", strings.ReplaceAll(build, "/out/", root+"/usr/local/bin/"))
	cmd.Dir = ".."
	cmd.Env = append(os.Environ(), "GOWORK=", "PROGRAM="+cmp.Or(program, instruction(t, "ARG PROGRAM=")))
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", build, err, out)
	}
	return root
}

// run starts a service of compose.yaml: as the user of the Dockerfile, with nothing but its image, of which it can write
// only /data. Its ports are those of the host, which is an address of this machine.
func run(t *testing.T, s types.ServiceConfig, host string) *exec.Cmd {
	t.Helper()
	program := ""
	if p := s.Build.Args["PROGRAM"]; p != nil {
		program = *p
	}
	root := image(t, program)
	if err := os.Chmod(root, 0o555); err != nil {
		t.Fatal(err)
	}
	uid, gid, _ := strings.Cut(instruction(t, "USER "), ":")
	user, err := strconv.Atoi(uid)
	if err != nil || user == 0 || gid != uid {
		t.Fatalf("the user is %s:%s", uid, gid)
	}
	cmd := exec.CommandContext(t.Context(), "/usr/local/bin/"+s.Command[0], s.Command[1:]...)
	cmd.Dir = instruction(t, "WORKDIR /data") + "/data"
	cmd.Env = []string{"PATH=" + instruction(t, "ENV PATH=")}
	for name, value := range s.Environment {
		v := strings.ReplaceAll(*value, "@nats:", "@"+host+":")
		if strings.HasPrefix(v, ":") {
			v = host + v
		}
		cmd.Env = append(cmd.Env, name+"="+v)
	}
	cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Chroot: root, Cloneflags: syscall.CLONE_NEWUSER, Pdeathsig: syscall.SIGKILL,
		UidMappings: []syscall.SysProcIDMap{{ContainerID: user, HostID: os.Getuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{ContainerID: user, HostID: os.Getgid(), Size: 1}},
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	return cmd
}

// TestCompose takes an order from the services of compose.yaml, without Docker.
func TestCompose(t *testing.T) {
	options, err := cli.NewProjectOptions([]string{"compose.yaml"}, cli.WithEnv([]string{"NATS_TOKEN=secret"}))
	if err != nil {
		t.Fatal(err)
	}
	shop, err := options.LoadProject(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	host := fmt.Sprintf("127.%d.%d.%d", 1+rand.N(250), rand.N(250), 1+rand.N(250))
	nats, orders := run(t, shop.Services["nats"], host), run(t, shop.Services["orders"], host)
	variables(t, nats.SysProcAttr.Chroot+nats.Path)

	request := func(method, path, body string) int {
		r, err := http.NewRequestWithContext(t.Context(), method, "http://"+host+":8080"+path, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		answer, err := http.DefaultClient.Do(r)
		if err != nil {
			return 0
		}
		_ = answer.Body.Close()
		return answer.StatusCode
	}
	retry := time.NewTicker(20 * time.Millisecond)
	defer retry.Stop()
	for request("GET", "/health/ready", "") != http.StatusOK {
		<-retry.C
	}
	if status := request("PUT", "/prices/tea", "350"); status != http.StatusOK {
		t.Errorf("the price: status %d", status)
	}
	// The price is in the memory of the process when its watcher has seen it.
	for request("POST", "/orders", `{"customer": "ann", "item": "tea"}`) != http.StatusCreated {
		<-retry.C
	}
	for _, cmd := range []*exec.Cmd{orders, nats} {
		if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
			t.Error(err)
		}
		if err := cmd.Wait(); err != nil {
			t.Errorf("%s after SIGTERM: %v", cmd.Path, err)
		}
	}
}

// TestGoVersion: the Go of the Dockerfile is the one that the modules need.
func TestGoVersion(t *testing.T) {
	version, _, _ := strings.Cut(instruction(t, "FROM golang:"), " ")
	if !strings.Contains(read(t, "../go.mod"), "\ngo "+version+".") {
		t.Errorf("go.mod needs another version than %s", version)
	}
}

// TestUnit: systemd knows everything in the unit.
func TestUnit(t *testing.T) {
	self, err := os.Executable() // catga is not installed here
	if err != nil {
		t.Fatal(err)
	}
	unit := filepath.Join(t.TempDir(), "catga.service")
	if err := os.WriteFile(unit, []byte(strings.ReplaceAll(read(t, "systemd/catga.service"), "/usr/local/bin/catga", self)), 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.CommandContext(t.Context(), "systemd-analyze", "verify", unit).CombinedOutput(); err != nil || len(out) > 0 {
		t.Errorf("systemd-analyze verify: %v\n%s", err, out)
	}
}

// variables checks that catga serve knows the variables that the files set.
func variables(t *testing.T, catga string) {
	t.Helper()
	help, err := exec.CommandContext(t.Context(), catga, "serve", "--help").Output()
	if err != nil {
		t.Fatal(err)
	}
	found := 0
	err = filepath.WalkDir(".", func(file string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || strings.HasSuffix(file, ".go") {
			return err
		}
		for _, name := range regexp.MustCompile(`CATGA_[A-Z_]+`).FindAllString(read(t, file), -1) {
			found++
			if !strings.Contains(string(help), "($"+name+")") {
				t.Errorf("%s: catga serve does not know %s", file, name)
			}
		}
		return nil
	})
	if err != nil || found == 0 {
		t.Errorf("%d variables, %v", found, err)
	}
}

// With the default rate limit, systemd stops restarting a server that fails five times in 10 s. systemd documents the
// setting in the section [Unit].
func TestUnitRestartsIndefinitely(t *testing.T) {
	unit, service, _ := strings.Cut(read(t, "systemd/catga.service"), "[Service]")
	if !strings.Contains(unit, "\nStartLimitIntervalSec=0\n") || !strings.Contains(service, "\nRestart=always\n") {
		t.Error("the unit needs StartLimitIntervalSec=0 in [Unit] and Restart=always in [Service]")
	}
}
