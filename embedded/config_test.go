package embedded

import (
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natstest"
)

// Files, env files and editors put something around a value.
func TestValuesOfFiles(t *testing.T) {
	key, _ := keyUser(t)
	clean := Config{
		Dir: filepath.Join(t.TempDir(), "data"), Name: "nats-1", Addr: "127.0.0.1:0", Monitor: "127.0.0.1:0",
		Users: []User{{NKey: key.NKey, Publish: []string{"a.>", "b,c"}, Subscribe: []string{"d jobs"}}, {Name: "u", Password: "correct horse", Publish: []string{}}},
		Cluster: Cluster{
			Name: "shop", Addr: ":6222", Secret: "s", Peers: []string{"NATS-1.example.com:6222", "nats-2:6222", "nats-3:6222"},
		},
	}
	want, err := clean.validate()
	if err != nil {
		t.Fatal(err)
	}
	for name, around := range map[string]func(string) string{
		"line end": func(s string) string { return s + "\r\n" }, "byte order mark": func(s string) string { return "\ufeff" + s },
		"quotes": func(s string) string { return `"` + s + `"` }, "spaces": func(s string) string { return "  " + s + "\t" },
	} {
		c := clean
		for _, value := range []*string{&c.Dir, &c.Name, &c.Addr, &c.Monitor, &c.Cluster.Name, &c.Cluster.Addr} {
			*value = around(*value)
		}
		c.Cluster.Peers = []string{around(strings.Join(clean.Cluster.Peers, ", ") + ",")}
		c.Users = []User{
			{NKey: around(key.NKey), Publish: []string{around("a.>"), around("b,c"), ""}, Subscribe: []string{around("d jobs")}},
			{Name: "u", Password: "correct horse", Publish: []string{around("")}},
		}
		if got, err := c.validate(); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %v:\n%+v, want\n%+v", name, err, got, want)
		}
	}
}

// A secret is not changed, because another machine may show it as it is. The log does not show it.
func TestSecretsOfFiles(t *testing.T) {
	natstest.Scenario(t)
	for _, secret := range []string{"hunter2\n", `"hunter2"`, " hunter2", "\ufeffhunter2"} {
		log := records{mu: new(sync.Mutex), texts: new([]string)}
		s := start(t, Config{Addr: "127.0.0.1:0", Users: []User{{Name: "u", Password: secret}}, Log: slog.New(log)})
		nc, err := nats.Connect(s.ClientURL(), nats.UserInfo("u", secret))
		if err != nil {
			t.Errorf("%q: %v", secret, err)
			continue
		}
		nc.Close()
		if log.count("hunter2") > 0 {
			t.Errorf("%q: the log says %q", secret, *log.texts)
		}
	}
}

// Streams in a directory with a strange name stay where they are.
func TestDirThatExistsKeepsItsName(t *testing.T) {
	natstest.Scenario(t)
	t.Chdir(t.TempDir())
	if err := os.Mkdir("data ", 0o700); err != nil {
		t.Fatal(err)
	}
	start(t, Config{Dir: "data "})
	if _, err := os.Stat(filepath.Join("data ", markerFile)); err != nil {
		t.Error(err)
	}
}

func TestWrongValuesAreNamed(t *testing.T) {
	peers := func(all ...string) Config {
		return Config{Dir: "d", Cluster: Cluster{Name: "shop", Addr: ":6222", Secret: "s", Peers: all}}
	}
	for want, c := range map[string]Config{
		`Addr "4222" is not host:port: use 127.0.0.1:4222`:  {Addr: "4222"},
		`Addr "localhost" is not host:port`:                 {Addr: "localhost"},
		`Monitor "8222" is not host:port`:                   {Monitor: "8222"},
		`Name "nats-1.example.com" must be`:                 {Name: "nats-1.example.com"},
		`Users[0] "u" has "c..d", which is not a subject`:   {Addr: ":0", Users: []User{{Name: "u", Password: "p", Publish: []string{"c..d"}}}},
		`Cluster.Peers contains "a:1" twice`:                peers("a:1", "b:1", "a:1"),
		`Cluster.Peers has "http://a:1", which is not host`: peers("http://a:1", "b:1", "c:1"),
		`Token has a line break`:                            {Addr: ":0", Token: "abc\r"},
		`Token has white space or quotes`:                   {Addr: ":0", Token: "abc "},
		`Token contains a space`:                            {Addr: ":0", Token: "a b"},
		`Token contains one of @ / :`:                       {Addr: ":0", Token: "a@b"},
		`Cluster.Secret has a line break`:                   {Dir: "d", Cluster: Cluster{Name: "shop", Secret: "s\r"}},
		`Cluster.Peers has 0 addresses`:                     peers(""),
	} {
		if _, err := c.validate(); !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestURLOfAFile(t *testing.T) {
	natstest.Scenario(t)
	there := start(t, Config{Addr: "127.0.0.1:0"})
	host := strings.TrimPrefix(there.ClientURL(), "nats://")
	for _, url := range []string{`"` + there.ClientURL() + `"` + "\r\n", "\ufeff" + host, " " + host + " , "} {
		s, err := DialOrStart(within(t, 20*time.Second), url, Config{Required: true})
		if err != nil {
			t.Errorf("%q: %v", url, err)
			continue
		}
		_ = s.Close()
	}
	if _, err := DialOrStart(t.Context(), `""`, Config{Required: true}); !errors.Is(err, ErrConfig) {
		t.Errorf("an empty URL in quotes: %v", err)
	}
}

// nats-server says what is wrong, but not what to do.
func TestErrorsOfTheServerSayWhatToDo(t *testing.T) {
	natstest.Scenario(t)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, storeDir), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		cfg  Config
		is   error
		want string
	}{
		"a port for monitoring that is taken": {Config{Monitor: l.Addr().String()}, ErrAddrInUse, "another program listens on " + l.Addr().String()},
		"a file instead of the store":         {Config{Dir: dir}, ErrDirUnusable, "move the file away"},
		"an address of another machine":       {Config{Addr: "[fe80::dead%lo]:4222", Token: "t"}, ErrFailed, "use an address of this machine"},
	} {
		if _, err := Start(t.Context(), c.cfg); !errors.Is(err, c.is) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", name, err, c.want)
		}
	}
}
