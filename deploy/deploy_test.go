//go:build linux

// Package deploy checks the files for Docker and systemd, the Prometheus alerts and the Grafana queries. It is a module
// of its own, so that nobody else needs its libraries.
package deploy

import (
	"cmp"
	"context"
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

	// These are the instructions that write to /out, which becomes the root of the image.
	dockerfile := strings.ReplaceAll(read(t, "Dockerfile"), "\\\n", "")
	paths := strings.NewReplacer("/out/", root+"/", "/tmp/", t.TempDir()+"/")
	for _, build := range regexp.MustCompile(`(?m)^RUN (.*/out/.*)$`).FindAllStringSubmatch(dockerfile, -1) {
		cmd := exec.CommandContext(t.Context(), "sh", "-c", paths.Replace(build[1]))
		cmd.Dir = ".."
		cmd.Env = append(os.Environ(), "GOWORK=", "CGO_ENABLED="+instruction(t, "ENV CGO_ENABLED="),
			"PROGRAM="+cmp.Or(program, instruction(t, "ARG PROGRAM=")))
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", build[1], err, out)
		}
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
	return runIn(t, image(t, program), s, host)
}

// runIn is like run, with an image that has been built.
func runIn(t *testing.T, root string, s types.ServiceConfig, host string) *exec.Cmd {
	t.Helper()
	if err := os.Chmod(root, 0o555); err != nil {
		t.Fatal(err)
	}
	uid, gid, _ := strings.Cut(instruction(t, "USER "), ":")
	user, err := strconv.Atoi(uid)
	if err != nil || user == 0 || gid != uid {
		t.Fatalf("the user is %s:%s", uid, gid)
	}
	program := s.Command[0]
	if !filepath.IsAbs(program) {
		program = "/usr/local/bin/" + program
	}
	cmd := exec.CommandContext(t.Context(), program, s.Command[1:]...)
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
	t.Cleanup(func() { _ = cmd.Wait() }) // The end of the test kills it.
	return cmd
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func loadCompose(t *testing.T, file string) *types.Project {
	t.Helper()
	options, err := cli.NewProjectOptions([]string{file}, cli.WithEnv([]string{"NATS_TOKEN=a", "NATS_SECRET=b", "OPERATOR_PASSWORD=c"}))
	must(t, err)
	project, err := options.LoadProject(t.Context())
	must(t, err)
	return project
}

// awaitStatus repeats an HTTP request until its response has the wanted status.
func awaitStatus(t *testing.T, want int, method, target, body string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	retry := time.NewTicker(50 * time.Millisecond)
	defer retry.Stop()
	for got := 0; got != want; <-retry.C {
		if ctx.Err() != nil {
			t.Fatalf("%s %s: status %d, want %d", method, target, got, want)
		}
		r, err := http.NewRequestWithContext(ctx, method, "http://"+target, strings.NewReader(body))
		must(t, err)
		if response, err := http.DefaultClient.Do(r); err == nil {
			got = response.StatusCode
			_ = response.Body.Close()
		}
	}
}

func placeOrder(t *testing.T, host string) {
	t.Helper()
	awaitStatus(t, http.StatusOK, "PUT", host+":8080/prices/tea", "350")
	awaitStatus(t, http.StatusCreated, "POST", host+":8080/orders", `{"customer": "ann", "item": "tea"}`)
}

func terminate(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	must(t, cmd.Process.Signal(syscall.SIGTERM))
	if err := cmd.Wait(); err != nil {
		t.Errorf("%s after SIGTERM: %v", cmd.Path, err)
	}
}

// TestCompose takes an order from the services of compose.yaml, without Docker.
func TestCompose(t *testing.T) {
	shop := loadCompose(t, "compose.yaml")
	host := fmt.Sprintf("127.%d.%d.%d", 1+rand.N(250), rand.N(250), 1+rand.N(250))
	nats, orders := run(t, shop.Services["nats"], host), run(t, shop.Services["orders"], host)
	variables(t, nats.SysProcAttr.Chroot+nats.Path)
	awaitStatus(t, http.StatusOK, "GET", host+":8080/health/ready", "")
	expectHealth(t, orders.SysProcAttr.Chroot, replica{"orders", shop.Services["orders"]}, host, true)
	placeOrder(t, host)
	terminate(t, orders)
	terminate(t, nats)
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
