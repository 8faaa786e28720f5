package natsconn

import (
	"strings"
	"testing"
)

func TestPublic(t *testing.T) {
	for in, want := range map[string]string{
		"":                              "nats://127.0.0.1:4222",
		"localhost":                     "nats://localhost",
		"a:1,,b:2":                      "nats://a:1,nats://b:2",
		"nats://u:p@a, tls://token@b:1": "nats://a,tls://b:1",
		"nats://[fe80::1%25eth0]:4222":  "nats://[fe80::1%25eth0]:4222",
		"nats://u:secret@[::1]:4222":    "nats://[::1]:4222",
		"http://a":                      "",
		"\ufeffnats://a:1\r\n":          "nats://a:1",
		"\"a:1, nats://b:2,\"\n":        "nats://a:1,nats://b:2",
		`'nats://a', 'nats://b'`:        "nats://a,nats://b",
		"a:1,\n  b:2,\n":                "nats://a:1,nats://b:2",
		`""`:                            "nats://127.0.0.1:4222",
	} {
		if got := RedactURLs(in); got != want {
			t.Errorf("Public(%q) = %q, want %q", in, got, want)
		}
	}
}

func TestWrongURL(t *testing.T) {
	for in, want := range map[string]string{
		"http://a:1":              "http://a:1: use nats://host:port",
		"nats//127.0.0.1:4222":    `"nats//127.0.0.1:4222" has a path`,
		"nats://:4222":            "use nats://host:port",
		"nats://a:x":              `invalid port ":x"`,
		"nats://a:65536":          "the port is greater than 65535",
		"4222":                    "nats://4222: the host is missing: use nats://127.0.0.1:4222",
		":4222":                   "nats://:4222: use nats://host:port",
		"nats://a:1 nats://b:1":   "commas between several",
		"a:1;b:1":                 `the host cannot be "a:1;b"`,
		"$NATS_URL":               `the host cannot be "$NATS_URL"`,
		",,":                      "the list of NATS URLs is empty",
		"nats://u:se%cret@a:4222": "percent-encode special characters",
		"a,nats://u:secret@b/c":   "NATS URL 2 of the list cannot be used",
	} {
		if _, _, err := parseURLs(in); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", in, err, want)
		}
	}
}

// Nobody reads a login in an error, however badly it is written.
func FuzzLoginIsHidden(f *testing.F) {
	f.Add("nats://", "secret", "a:4222")
	f.Add("", "se%cret", "a")
	f.Add("tls://", "1/cdefgh", "a")
	f.Add("nats://", "p@a/bcd?efgh#ij", "a:1")
	f.Add("nats://", "", "a/path")
	f.Add("u:", "", "nats://a")
	f.Add("http://", "", "a")
	f.Fuzz(func(t *testing.T, scheme, secret, host string) {
		const mark = "hunter2"
		if strings.Contains(secret, ",") || strings.Contains(scheme+host, mark) || strings.ContainsAny(scheme+host, ",@") {
			return
		}
		in := scheme + "u:" + secret + mark + "@" + host
		if _, public, err := parseURLs(in); strings.Contains(public, mark) || err != nil && strings.Contains(err.Error(), mark) {
			t.Errorf("%q: public %q, error %v", in, public, err)
		}
	})
}
