package embedded

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nkeys"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
)

// keyUser returns a user with an NKey, and the option to log in.
func keyUser(t testing.TB) (User, nats.Option) {
	t.Helper()
	pair, err := nkeys.CreateUser()
	if err != nil {
		t.Fatal(err)
	}
	public, err := pair.PublicKey()
	if err != nil {
		t.Fatal(err)
	}
	return User{NKey: public}, nats.Nkey(public, pair.Sign)
}

// refused reports whether the server refuses a connection with these options.
func refused(url string, opts ...nats.Option) bool {
	nc, err := nats.Connect(url, append(opts, nats.MaxReconnects(0))...)
	if err == nil {
		nc.Close()
	}
	return errors.Is(err, nats.ErrAuthorization)
}

func TestPermissionsOfUsers(t *testing.T) {
	natstest.Scenario(t)
	const hash = "$2a$04$Ax8GoxrQecR2Q3WuEcqyL.5Y8gAtAgBVkzvKYxibozN65aT0hNrvC" // of "hidden", by bcrypt
	key, withKey := keyUser(t)
	key.Publish, key.Subscribe, key.Responses = []string{"ask.>"}, []string{"told.>", "_INBOX.>"}, 1
	s := start(t, Config{Addr: "127.0.0.1:0", Users: []User{
		{Name: "all", Password: "open"}, {Name: "hashed", Password: hash}, key,
	}})
	url := s.ClientURL()
	for name, opts := range map[string][]nats.Option{
		"nobody": nil, "wrong password": {nats.UserInfo("all", "x")}, "the hash as password": {nats.UserInfo("hashed", hash)},
		"unknown": {nats.UserInfo("x", "open")}, "a token": {nats.Token("open")},
	} {
		if !refused(url, opts...) {
			t.Errorf("%s was not refused", name)
		}
	}
	_, strange := keyUser(t)
	if !refused(url, strange) {
		t.Error("a strange key was not refused")
	}
	natstest.Dial(t, url, nats.UserInfo("hashed", "hidden"))
	all := natstest.Dial(t, url, nats.UserInfo("all", "open"))
	denied := make(chan error, 8)
	limited := natstest.Dial(t, url, withKey, nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { denied <- err }))

	// The user with the key may only send requests and reply to others.
	heard, err := s.Conn().SubscribeSync(">")
	if err != nil {
		t.Fatal(err)
	}
	told, err := limited.SubscribeSync("told.me")
	if err != nil {
		t.Fatal(err)
	}
	for _, nc := range []*nats.Conn{s.Conn(), limited} {
		if err := nc.FlushWithContext(within(t, 10*time.Second)); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := limited.SubscribeSync("other"); err != nil {
		t.Fatal(err)
	}
	if err := limited.Publish("other", nil); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := <-denied; !errors.Is(err, nats.ErrPermissionViolation) {
			t.Errorf("err %v", err)
		}
	}
	if err := limited.Publish("ask.it", []byte("1")); err != nil {
		t.Fatal(err)
	}
	m, err := heard.NextMsgWithContext(within(t, 10*time.Second))
	for err == nil && strings.HasPrefix(m.Subject, "$SYS.") { // the server says whom it has refused
		m, err = heard.NextMsgWithContext(within(t, 10*time.Second))
	}
	if err != nil || m.Subject != "ask.it" {
		t.Errorf("heard %+v, %v", m, err)
	}
	go func() {
		m, err := told.NextMsgWithContext(t.Context())
		if err == nil {
			err = m.Respond([]byte("answer"))
		}
		if err != nil {
			t.Error(err)
		}
	}()
	if m, err := all.RequestWithContext(within(t, 10*time.Second), "told.me", nil); err != nil || string(m.Data) != "answer" {
		t.Errorf("answer %+v, %v", m, err)
	}
}

func TestEmptyListAllowsNothing(t *testing.T) {
	natstest.Scenario(t)
	s := start(t, Config{Addr: "127.0.0.1:0", Users: []User{
		{Name: "writer", Password: "p", Publish: []string{"a"}, Subscribe: []string{}},
		{Name: "reader", Password: "p", Publish: []string{}, Subscribe: []string{"a"}},
	}})
	for user, use := range map[string]func(nc *nats.Conn) error{
		"writer": func(nc *nats.Conn) error { _, err := nc.SubscribeSync("payroll"); return err },
		"reader": func(nc *nats.Conn) error { return nc.Publish("payroll", nil) },
	} {
		denied := make(chan error, 1)
		nc := natstest.Dial(t, s.ClientURL(), nats.UserInfo(user, "p"), nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { denied <- err }))
		if err := use(nc); err != nil {
			t.Fatal(err)
		}
		select {
		case err := <-denied:
			if !errors.Is(err, nats.ErrPermissionViolation) {
				t.Errorf("%s: %v", user, err)
			}
		case <-within(t, 10*time.Second).Done():
			t.Errorf("%s is not refused", user)
		}
	}
}

func TestUsersOfACluster(t *testing.T) {
	t.Parallel()
	cfgs := configs(t, 3)
	key, withKey := keyUser(t)
	for i := range cfgs {
		cfgs[i].Users = []User{{Name: "u", Password: "p"}, key}
	}
	servers := startAll(t, cfgs)
	js := replicated(t, servers[0].Conn())
	if err := put(within(t, 20*time.Second), js, "1"); err != nil {
		t.Fatal(err)
	}
	for _, s := range servers {
		if !refused(s.ClientURL()) || !refused(s.ClientURL(), nats.UserInfo("u", "x")) {
			t.Error("a stranger was not refused")
		}
		for _, login := range []nats.Option{nats.UserInfo("u", "p"), withKey} {
			if n := messages(t, natstest.Dial(t, s.ClientURL(), login)); n != 1 {
				t.Errorf("%d messages", n)
			}
		}
	}
	checkControl(t, servers, nats.UserInfo("u", "p"))
}

// checkControl checks that clients cannot change the cluster, and that the server itself can.
func checkControl(t *testing.T, servers []*Server, login ...nats.Option) {
	t.Helper()
	const remove = "$JS.API.SERVER.REMOVE"
	nc := natstest.Dial(t, servers[0].ClientURL(), login...)
	if m, err := nc.Request(remove, []byte(`{"peer":"`+servers[2].Name()+`"}`), time.Second); err == nil {
		t.Errorf("a client may remove a server: %s", m.Data)
	}
	sys, err := servers[0].System(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer sys.Close()
	if m, err := sys.RequestWithContext(within(t, 10*time.Second), remove, []byte(`{"peer":"x"}`)); err != nil || !strings.Contains(string(m.Data), "not a member") {
		t.Errorf("the server may not remove a server: %+v, %v", m, err)
	}
}

func TestTokenOfACluster(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	cfgs := configs(t, 3)
	for i := range cfgs {
		cfgs[i].Token = "open"
	}
	servers := startAll(t, cfgs)
	js := replicated(t, servers[0].Conn())
	if err := put(within(t, 20*time.Second), js, "1"); err != nil {
		t.Fatal(err)
	}
	for _, s := range servers {
		if !refused(s.ClientURL()) || !refused(s.ClientURL(), nats.Token("x")) || !refused(s.ClientURL(), nats.UserInfo("u", "p")) {
			t.Error("a stranger was not refused")
		}
		if n := messages(t, natstest.Dial(t, s.ClientURL(), nats.Token("open"))); n != 1 {
			t.Errorf("%d messages", n)
		}
	}
	checkControl(t, servers, nats.Token("open"))
}

func TestClusterWithoutLogins(t *testing.T) {
	t.Parallel()
	servers := startAll(t, configs(t, 3))
	if _, err := natstest.Dial(t, servers[0].ClientURL()).RTT(); err != nil {
		t.Error(err)
	}
	if !refused(servers[0].ClientURL(), nats.UserInfo("catga.system", "")) {
		t.Error("the system's login was not refused")
	}
	checkControl(t, servers)
}

func TestInvalidUsers(t *testing.T) {
	natstest.Scenario(t)
	key, _ := keyUser(t)
	for want, users := range map[string][]User{
		"needs either Name and Password or NKey":               {{}},
		"Users[0] needs either":                                {{Name: "a", Password: "b", NKey: key.NKey}},
		`"a" has no Password`:                                  {{Name: "a"}},
		"which is not the public key of a user":                {{NKey: "SUACSSL3"}},
		`Users[1] "a" is listed twice`:                         {{Name: "a", Password: "b"}, {Name: "a", Password: "c"}},
		"begins with catga., which is reserved for the server": {{Name: "catga.system", Password: "b"}},
	} {
		_, err := Start(t.Context(), Config{Addr: "127.0.0.1:0", Users: users})
		if !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: want %q", err, want)
		}
	}
	for want, cfg := range map[string]Config{
		"Users needs Addr": {Users: []User{key}},
		"choose one":       {Addr: "127.0.0.1:0", Users: []User{key}, Token: "x"},
	} {
		if _, err := Start(t.Context(), cfg); !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: want %q", err, want)
		}
	}
	if text := (User{Name: "a", Password: "geheim"}).String(); strings.Contains(text, "geheim") || !strings.Contains(text, "a") {
		t.Errorf("a user prints as %s", text)
	}
	// Changing the slices of the caller has no effect.
	users := []User{{Name: "a", Password: "b"}}
	s := start(t, Config{Dir: filepath.Join(t.TempDir(), "d"), Addr: "127.0.0.1:0", Users: users})
	users[0].Password = "c"
	natstest.Dial(t, s.ClientURL(), nats.UserInfo("a", "b"))
}

// A password changes while the server works: alone, and on each server of a cluster.
func TestSetUsers(t *testing.T) {
	t.Parallel()
	before, after := []User{{Name: "a", Password: "old"}, {Name: "b", Password: "b"}}, []User{{Name: "a", Password: "new"}, {Name: "b", Password: "b"}}
	cfgs := configs(t, 3)
	for i := range cfgs {
		cfgs[i].Users = before
	}
	alone := start(t, Config{Dir: filepath.Join(t.TempDir(), "d"), Addr: "127.0.0.1:0", Users: before})
	servers := startAll(t, cfgs)
	js := replicated(t, servers[0].Conn())
	if _, err := jetStream(t, alone.Conn()).CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s.>"}}); err != nil {
		t.Fatal(err)
	}
	for _, s := range append(servers, alone) {
		lost := make(chan struct{}, 1)
		natstest.Dial(t, s.ClientURL(), nats.UserInfo("a", "old"), nats.DisconnectErrHandler(func(*nats.Conn, error) {
			select {
			case lost <- struct{}{}:
			default:
			}
		}))
		stays := natstest.Dial(t, s.ClientURL(), nats.UserInfo("b", "b"))
		if err := s.SetUsers(after); err != nil {
			t.Fatal(err)
		}
		select {
		case <-lost:
		case <-within(t, 10*time.Second).Done():
			t.Error("the client with the old password stays")
		}
		natstest.Dial(t, s.ClientURL(), nats.UserInfo("a", "new"))
		if !stays.IsConnected() || stays.Stats().Reconnects > 0 || !s.Conn().IsConnected() || s.Conn().Stats().Reconnects > 0 {
			t.Error("others were disconnected, too")
		}
	}
	for _, s := range append(servers, alone) { // before, a refused client finds a server that still accepts it
		if !refused(s.ClientURL(), nats.UserInfo("a", "old")) || !refused(s.ClientURL()) {
			t.Error("the old password is not refused")
		}
	}
	for _, js := range []jetstream.JetStream{js, jetStream(t, alone.Conn())} {
		if err := put(within(t, 20*time.Second), js, "1"); err != nil {
			t.Error(err)
		}
	}
	checkControl(t, servers, nats.UserInfo("a", "new"))
	for _, subject := range []string{wire.PingReplicasSubject, wire.SyncServer(servers[1].Name())} {
		if _, err := servers[0].Conn().RequestWithContext(within(t, 20*time.Second), subject, nil); err != nil {
			t.Errorf("%s after the reload: %v", subject, err)
		}
	}
	if err := alone.SetUsers(nil); !errors.Is(err, ErrConfig) {
		t.Error(err)
	}
	memory := start(t, Config{Addr: "127.0.0.1:0", Users: before})
	if err := memory.SetUsers(after); err != nil {
		t.Error(err)
	}
	if _, err := jetStream(t, memory.Conn()).CreateStream(t.Context(), jetstream.StreamConfig{Name: "F"}); err == nil {
		t.Error("a server in memory accepts a stream on disk")
	}
	if _, err := os.Stat(filepath.Dir(memory.inst.NATS.JetStreamConfig().StoreDir)); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a server in memory leaves a folder: %v", err)
	}
	if err := start(t, Config{}).SetUsers(after); !errors.Is(err, ErrConfig) {
		t.Error(err)
	}
}
