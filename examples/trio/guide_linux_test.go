package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
)

// TestGettingStarted types the commands of docs/getting-started.md into one shell. It changes only the addresses, and
// which copy is the leader.
func TestGettingStarted(t *testing.T) {
	natstest.Scenario(t)
	r := newReader(t)

	t.Log("on a laptop")
	r.run(r.nextBlock())
	leader := r.awaitLeader()
	if members := r.run(r.nextBlock()); !strings.Contains(members, leader) {
		t.Fatalf("%s is not a member", leader)
	}

	t.Log("three copies")
	r.run(r.nextBlock())
	r.awaitMembers("catga nodes", 3)
	leader = r.awaitLeader()
	n := strings.TrimPrefix(leader, "trio-")
	forLeader := strings.NewReplacer("server-1", "server-"+n, "1 4221", n+" 422"+n)
	r.run(forLeader.Replace(r.nextBlock()))
	for r.awaitLeader() == leader {
		t.Log("the killed copy had another term")
	}
	r.run(forLeader.Replace(r.nextBlock()))

	t.Log("ten copies")
	r.run(r.nextBlock())
	r.awaitMembers(r.nextBlock(), 10)
	r.run(r.nextBlock())

	t.Log("on an existing NATS")
	r.run(r.nextBlock())
	r.awaitMembers(r.nextBlock(), 2)
	if len(r.blocks) > 0 {
		t.Errorf("these commands have not run: %q", r.blocks)
	}
}

// reader follows the guide in a shell.
type reader struct {
	t         *testing.T
	shell     *natstest.Child
	blocks    []string // the commands that remain
	addresses *strings.Replacer
	log       string // the file that receives the standard error of all commands
	terms     int    // the number of terms that awaitLeader has seen
}

func newReader(t *testing.T) *reader {
	// The first block would download the published module, so this builds the same programs from the working tree.
	dir := t.TempDir()
	build := exec.CommandContext(t.Context(), "go", "build", "-o", dir, ".", "../../cmd/catga")
	if output, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, output)
	}
	r := &reader{t: t, blocks: readBlocks("sh")[1:], log: filepath.Join(dir, "log")}

	writeCertificate(t, dir)
	config := strings.NewReplacer(`"tls.`, `"`+dir+"/tls.", "$TRIO_PASSWORD", "secret").Replace(readBlocks("conf")[0])
	server := natstest.Start(t, natstest.ConfigText(config))
	replacements := []string{"nats.example.com:4222", strings.TrimPrefix(server.URL(), "nats://")}
	ports := []string{"4221", "4222", "4223", "6221", "6222", "6223"}
	for i, addr := range natstest.Addrs(t, len(ports)) {
		replacements = append(replacements, ports[i], strings.TrimPrefix(addr, "127.0.0.1:"))
	}
	r.addresses = strings.NewReplacer(replacements...)

	// If the test is killed, so is the outer shell. The inner one then exits, and its trap stops the copies.
	cmd := exec.Command("sh", "-c", "sh -e; exit")
	cmd.Dir = dir
	cmd.Env = []string{
		"PATH=" + dir + ":" + os.Getenv("PATH"),
		"HOME=" + dir,
		"TRIO_PASSWORD=secret",
		r.addresses.Replace("CATGA_ADDR=127.0.0.1:4222"), // the default address
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	r.shell = natstest.Spawn(t, cmd)
	t.Cleanup(func() {
		_ = syscall.Kill(-r.shell.PID(), syscall.SIGKILL) // The group may be gone.
		t.Logf("%s", must(os.ReadFile(r.log)))
	})
	r.run("exec 2>>log; trap 'kill -9 0' EXIT")
	return r
}

func readBlocks(language string) (blocks []string) {
	page := string(must(os.ReadFile("../../docs/getting-started.md")))
	for _, m := range regexp.MustCompile("(?s)\n```"+language+"\n(.*?)\n```").FindAllStringSubmatch(page, -1) {
		blocks = append(blocks, m[1])
	}
	return blocks
}

func (r *reader) nextBlock() string {
	block := r.blocks[0]
	r.blocks = r.blocks[1:]
	return block
}

// run returns the standard output of the commands. The shell exits if one of them fails, which fails the test.
func (r *reader) run(commands string) string {
	r.t.Helper()
	const end = "end of commands"
	r.shell.Send(r.addresses.Replace(commands) + "\necho " + end)
	var lines []string
	for line := r.shell.Next(); line != end; line = r.shell.Next() {
		lines = append(lines, line)
	}
	output := strings.Join(lines, "\n")
	r.t.Logf("%s\n%s", commands, output)
	return output
}

// awaitLeader waits for a new term, and returns the latest leader.
func (r *reader) awaitLeader() string {
	r.t.Helper()
	var terms [][]string
	poll(r.t, "a new term begins", func() bool {
		terms = regexp.MustCompile(`(\S+) is the leader\n`).FindAllStringSubmatch(string(must(os.ReadFile(r.log))), -1)
		return len(terms) > r.terms
	})
	r.terms = len(terms)
	return terms[len(terms)-1][1]
}

func (r *reader) awaitMembers(command string, want int) {
	r.t.Helper()
	poll(r.t, "all copies are listed", func() bool {
		members := r.run(command + " || true") // It fails until the cluster exists.
		return len(regexp.MustCompile(`trio-\w+ .*\bup\b`).FindAllString(members, -1)) == want
	})
}

// writeCertificate writes a self-signed certificate, which is therefore also its own authority.
func writeCertificate(t *testing.T, dir string) {
	key := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	template := &x509.Certificate{NotAfter: time.Now().Add(time.Hour), IPAddresses: []net.IP{{127, 0, 0, 1}}}
	certificate := must(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key))
	both := slices.Concat(
		pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(key))}),
	)
	for _, name := range []string{"ca.crt", "tls.crt", "tls.key"} {
		if err := os.WriteFile(filepath.Join(dir, name), both, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
