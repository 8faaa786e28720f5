package natsconn

import "testing"

func TestAreRemote(t *testing.T) {
	cluster := []string{"nats://nats.example:4222", "nats://10.0.0.1:4222", "nats://10.0.0.2:4222", "nats://[fd00::2]:4222"}

	for _, c := range []struct {
		name          string
		local, server string
		want          bool
	}{
		{"other machines", "10.0.0.9:50000", "10.0.0.1:4222", true},
		{"a sidecar", "127.0.0.1:50000", "127.0.0.1:4222", false},
		{"the name of the machine on Debian", "127.0.0.1:50000", "127.0.1.1:4222", false},
		{"the address of the machine", "10.0.0.9:50000", "10.0.0.9:4222", false},
		{"a peer of the local server", "10.0.0.2:50000", "10.0.0.1:4222", false},
		{"the same with IPv6", "[fd00::2]:50000", "[fd00::1]:4222", false},
		{"a Unix socket", "@", "/run/nats.sock", false},
		{"no connection", "", "", false},
	} {
		if got := areRemote(c.local, c.server, cluster); got != c.want {
			t.Errorf("%s: areRemote() = %v, want %v", c.name, got, c.want)
		}
	}
}
