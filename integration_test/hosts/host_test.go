//go:build hosts && linux

package hosts

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/catga/catga-go/internal/natstest"
)

type holderSpec struct{}

// hold is the process that keeps the namespaces of a host: they go with it.
func hold(holderSpec) error {
	fmt.Println("holding")
	natstest.AwaitEndOfInput()
	return nil
}

// host is a machine: a network namespace with one address, and a mount
// namespace with a small disk of its own. It ends with the test, also when
// that is killed: nothing of it has a name outside.
type host struct {
	t      testing.TB
	lab    *lab
	name   string
	ip     net.IP
	dir    string // where its disk is mounted
	port   int    // of the switch
	holder *natstest.Child

	mu sync.Mutex
	p  *natstest.Child // the one that runs, if any
}

// disk is the size of a host's disk in bytes.
const disk = 640 << 20 // of memory, and only what is used

// addHost starts a host and plugs it into the switch.
func (l *lab) addHost(name string) *host {
	t := l.t
	t.Helper()
	n := len(l.hosts) + 1
	h := &host{t: t, lab: l, name: name, ip: net.IPv4(10, 77, 0, byte(n)), dir: t.TempDir()}
	if os.Geteuid() != 0 {
		t.Fatal("these tests need root, to create network namespaces")
	}
	cmd := natstest.Role(holderSpec{})
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: syscall.CLONE_NEWNET,
		// As a flag of unshare it makes the mounts private, too.
		Unshareflags: syscall.CLONE_NEWNS,
	}
	h.holder = natstest.Spawn(t, cmd)
	h.holder.Await("holding")
	device := fmt.Sprintf("catga%d-%d", os.Getpid()%100000, n)
	tap, err := openTap(device)
	if err != nil {
		t.Fatal(err)
	}
	run(t, "ip", "link", "set", device, "netns", strconv.Itoa(h.holder.PID()))
	h.run("ip", "link", "set", device, "name", "eth0")
	h.run("ip", "addr", "add", h.ip.String()+"/24", "dev", "eth0")
	h.run("ip", "link", "set", "eth0", "up")
	h.run("ip", "link", "set", "lo", "up")
	h.run("mount", "-t", "tmpfs", "-o", fmt.Sprintf("size=%d", disk), "tmpfs", h.dir)
	h.port = l.lan.plug(tap)
	l.hosts = append(l.hosts, h)
	return h
}

// inside is the command that runs another one in the host.
func (h *host) inside(args ...string) []string {
	return append([]string{"nsenter", "--target", strconv.Itoa(h.holder.PID()), "--net", "--mount"}, args...)
}

func (h *host) run(args ...string) {
	h.t.Helper()
	run(h.t, h.inside(args...)...)
}

func run(t testing.TB, args ...string) {
	t.Helper()
	if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", strings.Join(args, " "), err, out)
	}
}

// start runs the machine of the host, which writes its history to the lab.
func (h *host) start() {
	h.t.Helper()
	h.startRole(machine{
		ID: h.name, IP: h.ip.String(), Dir: h.dir, Server: h.isServer(), Servers: h.lab.serverIPs(), Boot: h.lab.boot(h.name),
	})
}

// startRole runs a role of the test binary, as the last argument of wrapper if there is one.
func (h *host) startRole(spec any, wrapper ...string) {
	h.t.Helper()
	self, err := os.Executable()
	if err != nil {
		h.t.Fatal(err)
	}
	role := natstest.Role(spec)
	args := append(h.inside(wrapper...), self)
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env, cmd.Stderr = role.Env, h.lab.stderr(h.name)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.p = natstest.SpawnJSON(h.t, cmd, h.lab.add)
}

func (h *host) isServer() bool { return strings.HasPrefix(h.name, "s") }

func (h *host) running() *natstest.Child {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.p
}

// tell sends an order to the machine.
func (h *host) tell(order string) {
	if p := h.running(); p != nil {
		p.Send(order)
	}
}

// signal sends a signal to the machine.
func (h *host) signal(s syscall.Signal) {
	if p := h.running(); p != nil {
		p.Signal(s)
	}
}

// kill is SIGKILL; it returns when the process is gone.
func (h *host) kill() {
	if p := h.running(); p != nil {
		p.Kill()
	}
	h.mu.Lock()
	h.p = nil
	h.mu.Unlock()
}
