package embedded

import (
	"slices"
	"strings"
	"testing"
)

func validatePeers(peers string) (settings, error) {
	return must(ConfigFromEnv("CATGA_NAME=a", "CATGA_SECRET=s", "CATGA_PEERS="+peers)).validate()
}

func TestFormsOfPeers(t *testing.T) {
	want := []string{"h:1", "h:2", "h:3"}
	for _, peers := range []string{
		"h:1\nh:2\nh:3\n",
		"a=h:1,\r\n  b=h:2\r\n\r\n  c=h:3",
		"nats://h:1,nats-route://h:2/,h:3",
		"a=nats://h:1\nb = nats-route://h:2\nc=h:3",
	} {
		if set, err := validatePeers(peers); err != nil || !slices.Equal(set.Cluster.Peers, want) {
			t.Errorf("%q gives %q, %v, want %q", peers, set.Cluster.Peers, err, want)
		}
	}
}

func TestInvalidPeersHaveOneCause(t *testing.T) {
	for peers, want := range map[string]string{
		"a=h:1 b=h:2 c=h:3":               "not host:port",
		"h:1;h:2;h:3":                     "not host:port",
		"a=x,b=y,c=z":                     "not host:port",
		"a=,b=,c=":                        "not host:port",
		"a=h:1,b=h:2,c":                   "not host:port",
		"a:h:1,b:h:2,c:h:3":               "not host:port",
		"- h:1\n- h:2\n- h:3":             "not host:port",
		"a=http://h:1,b=h:2,c=h:3":        "not host:port",
		"h:1,h:2":                         "has 2 addresses",
		"a=127.0.0.1:1":                   "has 1 addresses",
		"a=h:1":                           "names one server",
		"a=h:1,h:2,c=h:3":                 "names only some",
		"nats://u:hunter2=@h:1,h:2,h:3":   "has a login",
		"a=nats://u:hunter2@h:1,b=h:2,c=": "has a login",
	} {
		_, err := validatePeers(peers)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", peers, err, want)
		} else if strings.Contains(err.Error(), "; ") || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: got %v, want one cause and no password", peers, err)
		}
	}
}

func TestVariableBehindAByteOrderMarkIsRefused(t *testing.T) {
	for _, name := range []string{"CATGA_PEERS", "CATGA_TOKEN", "CATGA_DIR", "NATS_URL"} {
		t.Run(name, func(t *testing.T) {
			t.Setenv(name, "")
			t.Setenv("\ufeff"+name, "value")
			_, err := ConfigFromEnv()
			wantError(t, err, ErrConfig, name+`" begins with a byte order mark`)
		})
	}
}
