package lifeline

import (
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
)

// dropIncoming makes the kernel discard all packets for the socket with a local address, as if its peer had vanished.
func dropIncoming(t *testing.T, local string) {
	t.Helper()
	for fd := range 1024 {
		name, _ := syscall.Getsockname(fd) // Most descriptors are no sockets.
		addr, ok := name.(*syscall.SockaddrInet4)
		if !ok || (&net.TCPAddr{IP: addr.Addr[:], Port: addr.Port}).String() != local {
			continue
		}

		dropAll := []syscall.SockFilter{{Code: syscall.BPF_RET}}
		if err := syscall.AttachLsf(fd, dropAll); err != nil { //nolint:staticcheck // Its replacement is in another module.
			t.Fatal(err)
		}
		return
	}
	t.Fatalf("found no socket with the address %s", local)
}

// The server still receives what the kernel sends when it gives up, which must not look like an exit.
func TestLifelineToASilentMachineBreaksWithoutProvingAnExit(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	nc := natstest.Dial(t, natstest.Start(t, natstest.Account()).URL())
	line := open(t, nc)
	time.Sleep(4 * time.Second) // The server sends its first ping after 2 s.
	dropIncoming(t, line.primary.LocalAddr())
	dropIncoming(t, line.control.LocalAddr())

	select {
	case <-line.Broken:
	case <-time.After(18 * time.Second):
		t.Fatal("the lifeline is still open after 18 s, want it to be replaced within 20 s")
	}
	line.Abort()
	if reasons := awaitEnd(t, nc, line.ID); IsReleased(t.Context(), nc, line.ID) {
		natstest.Violationf(t, "the lifeline has ended with %q, which proves an exit, want no proof", reasons)
	}
}
