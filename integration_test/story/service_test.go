//go:build long

package story

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/pprof"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/dashboard"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/presence"
	"github.com/catga/catga-go/state"
)

const (
	clusterName  = "shop"
	storeName    = "accounts"
	deviceCount  = 24
	tickInterval = 5 * time.Second
	badRow       = 17
)

// The messages of the service. Each ID names the request that has sent the message.
type (
	getPrice   struct{ ID string }
	getVersion struct{}
	invalidate struct{ ID string }
	sendMail   struct{ ID string }
	deposit    struct{ ID string }
	checkout   struct{ ID string }
	paid       struct{ ID string }
	said       struct{ ID string }
	convert    struct{ ID string }
	render     struct{ ID string }
	importRow  struct{ Row int }
	report     struct{}
	oldReport  struct{}
)

func (getPrice) Kind() string   { return "price.get" }
func (getVersion) Kind() string { return "version.get" }
func (invalidate) Kind() string { return "cache.invalidate" }
func (sendMail) Kind() string   { return "mail.send" }
func (deposit) Kind() string    { return "account.deposit" }
func (checkout) Kind() string   { return "order.checkout" }
func (paid) Kind() string       { return "order.paid" }
func (said) Kind() string       { return "chat.said" }
func (convert) Kind() string    { return "upload.convert" }
func (render) Kind() string     { return "video.render" }
func (importRow) Kind() string  { return "row.import" }
func (report) Kind() string     { return "report.new" }
func (oldReport) Kind() string  { return "report.old" }

func (getPrice) Returns(string) {}
func (getVersion) Returns(int)  {}

// serviceSpec holds the flags of the service. The rest of its configuration comes from NATS_URL and CATGA_*.
type serviceSpec struct {
	Version     int
	HTTPAddr    string
	NameServer  string // replaces those of the machine
	Certificate string // a file, if the service uses TLS
	Credentials string // a file, if it uses a JWT
}

type service struct {
	serviceSpec
	node     *cluster.Node
	accounts *state.Store[int]
	devices  *presence.Directory[int] // has an entry for each running task
	log      *slog.Logger
}

// runService is the main function of the service. The test learns what happens from its log.
func runService(spec serviceSpec) error {
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		return net.Dial("tcp", spec.NameServer)
	}}

	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	s := &service{serviceSpec: spec, log: slog.New(slog.NewJSONHandler(os.Stdout, nil))}
	cfg, err := embedded.ConfigFromEnv()
	if err != nil {
		return err
	}
	srv, err := s.connect(ctx, cfg)
	if err != nil {
		return err
	}
	defer srv.Close()
	go func() {
		for range srv.Conn().StatusChanged(nats.RECONNECTING) {
			s.log.Info(reconnecting)
		}
	}()
	s.node, err = cluster.New(srv.Conn(), cluster.Config{Cluster: clusterName, Node: cfg.Name, Log: s.log})
	if err != nil {
		return err
	}
	s.accounts, err = state.Open[int](ctx, s.node, storeName)
	if err != nil {
		return err
	}
	s.registerHandlers()
	if err := s.registerTasks(); err != nil {
		return err
	}
	return s.node.Run(ctx, func(ctx context.Context) error {
		if err := s.declareSchedules(ctx); err != nil {
			return err
		}
		go s.followChat(ctx)
		return cluster.ListenAndServe(ctx, s.HTTPAddr, s.newMux())
	})
}

func (s *service) connect(ctx context.Context, cfg embedded.Config) (*embedded.Server, error) {
	cfg.Log = s.log
	var opts []nats.Option
	if s.Certificate != "" {
		secure := loadTLSConfig(s.Certificate)
		cfg.TLS = secure
		cfg.Cluster.TLS = secure
		opts = append(opts, nats.Secure(secure))
	}
	if s.Credentials != "" {
		opts = append(opts, nats.UserCredentials(s.Credentials))
		if cfg.Name != "" {
			opts = append(opts, nats.CustomInboxPrefix("_INBOX_"+cfg.Name))
		}
	}
	return embedded.DialOrStart(ctx, os.Getenv("NATS_URL"), cfg, opts...)
}

func (s *service) registerHandlers() {
	const short, long = 20 * time.Millisecond, 3 * time.Second
	cluster.HandleCall(s.node, func(ctx context.Context, m *cluster.Msg[getPrice]) (string, error) {
		return m.Body.ID, s.work(ctx, "call", m.Body.ID, short)
	})
	cluster.HandleCall(s.node, func(context.Context, *cluster.Msg[getVersion]) (int, error) {
		return s.Version, nil
	})
	cluster.Handle(s.node, func(ctx context.Context, m *cluster.Msg[invalidate]) error {
		return s.work(ctx, "broadcast", m.Body.ID, short)
	})
	cluster.Handle(s.node, func(ctx context.Context, m *cluster.Msg[sendMail]) error {
		return s.work(ctx, "queue", m.Body.ID, short)
	})
	cluster.Handle(s.node, func(ctx context.Context, m *cluster.Msg[deposit]) error {
		_, err := s.accounts.Update(ctx, m.Key, increment, state.By(m))
		return errors.Join(err, s.work(ctx, "key", m.Body.ID, short))
	})
	cluster.Subscribe(s.node, "audit", func(ctx context.Context, m *cluster.Msg[paid]) error {
		return s.work(ctx, "event", m.Body.ID, short)
	})
	jobs.Handle(s.node, func(ctx context.Context, m *cluster.Msg[checkout]) (string, error) {
		return m.Body.ID, s.work(ctx, "job", m.Body.ID, short)
	})
	cluster.Handle(s.node, func(ctx context.Context, m *cluster.Msg[convert]) error {
		return s.work(ctx, "long message", m.Body.ID, long)
	})
	jobs.Handle(s.node, func(ctx context.Context, m *cluster.Msg[render]) (string, error) {
		return m.Body.ID, s.work(ctx, "long job", m.Body.ID, long)
	})
	cluster.Handle(s.node, func(ctx context.Context, m *cluster.Msg[importRow]) error {
		err := s.work(ctx, "batch", strconv.Itoa(m.Body.Row), time.Second)
		if m.Body.Row == badRow {
			return cluster.Permanent(errors.New("invalid row"))
		}
		return err
	})
	cluster.Handle(s.node, func(ctx context.Context, m *cluster.Msg[report]) error {
		return s.work(ctx, "tick", m.ID, short)
	})
	if s.Version == 1 {
		cluster.Handle(s.node, func(ctx context.Context, m *cluster.Msg[oldReport]) error {
			return s.work(ctx, "old tick", m.ID, short)
		})
	}
}

func increment(n *int) error {
	*n++
	return nil
}

func (s *service) work(ctx context.Context, feature, id string, duration time.Duration) error {
	s.log.Info(handling, "feature", feature, "item", id)
	select {
	case <-time.After(duration):
		return nil
	case <-ctx.Done():
		s.log.Error("a handler was canceled", "feature", feature, "err", context.Cause(ctx))
		return context.Cause(ctx)
	}
}

func (s *service) registerTasks() error {
	cluster.Lead(s.node, "boss", func(ctx context.Context, _ cluster.Term) error {
		return s.holdTerm(ctx, "leader", "boss")
	})
	s.devices = presence.New[int](s.node, "devices")
	runTask := func(ctx context.Context, key string, _ cluster.Term) error {
		remove, err := s.devices.Add(key, s.Version)
		if err != nil {
			return err
		}
		defer remove()
		return s.holdTerm(ctx, "task", key)
	}
	if s.Version == 1 {
		if err := cluster.Spread(s.node, "scrape", runTask).Set(listIDs("target", 6)); err != nil {
			return err
		}
	}
	return cluster.Spread(s.node, "poll", runTask).Set(listIDs("device", deviceCount))
}

func (s *service) holdTerm(ctx context.Context, feature, name string) error {
	s.log.Info(termBegins, "feature", feature, "item", name)
	<-ctx.Done()
	s.log.Info(termEnds, "feature", feature, "item", name)
	if errors.Is(context.Cause(ctx), cluster.ErrTermEnded) {
		s.log.Error("a term was lost", "item", name)
	}
	return nil
}

func (s *service) declareSchedules(ctx context.Context) error {
	spec := fmt.Sprint("@every ", tickInterval)
	if s.Version == 1 {
		if err := s.node.Schedule(ctx, "old-report", spec, oldReport{}); err != nil {
			return err
		}
	}
	return s.node.Schedule(ctx, "report", spec, report{})
}

func (s *service) followChat(ctx context.Context) {
	for m, err := range cluster.Follow[said](ctx, s.node, "chat", cluster.Last(0)) {
		if err == nil {
			s.log.Info(handling, "feature", "topic", "item", m.Body.ID)
		} else if ctx.Err() == nil {
			s.log.Error("cannot follow the topic", "err", err)
		}
	}
}

// operations are the requests of the service's users.
var operations = map[string]func(ctx context.Context, s *service, id string) error{
	"call": func(ctx context.Context, s *service, id string) error {
		_, err := cluster.Call(ctx, s.node, cluster.Any(), getPrice{id})
		return err
	},
	"owner-call": func(ctx context.Context, s *service, id string) error {
		owner, _ := s.node.View().Owner(getVersion{}.Kind(), id)
		_, err := cluster.Call(ctx, s.node, cluster.To(owner.ID), getVersion{})
		return err
	},
	"gather": func(ctx context.Context, s *service, _ string) (failures error) {
		for _, err := range cluster.Gather(ctx, s.node, cluster.All(), getVersion{}) {
			failures = errors.Join(failures, err)
		}
		return failures
	},
	"broadcast": func(ctx context.Context, s *service, id string) error {
		return s.node.Send(ctx, cluster.All(), invalidate{id})
	},
	"queue": func(ctx context.Context, s *service, id string) error {
		return s.node.Send(ctx, cluster.Any(), sendMail{id})
	},
	"key": func(ctx context.Context, s *service, id string) error {
		return s.node.Send(ctx, cluster.Key("account-"+id[len(id)-1:]), deposit{id})
	},
	"event": func(ctx context.Context, s *service, id string) error {
		return s.node.Publish(ctx, paid{id})
	},
	"job": func(ctx context.Context, s *service, id string) error {
		if err := jobs.Start(ctx, s.node, id, cluster.Any(), checkout{id}); err != nil {
			return err
		}
		_, err := jobs.Result[string](ctx, s.node, id)
		return err
	},
	"topic": func(ctx context.Context, s *service, id string) error {
		return s.node.Send(ctx, cluster.Topic("chat"), said{id})
	},
	"topic-read": func(ctx context.Context, s *service, _ string) (failures error) {
		for _, err := range cluster.Read[said](ctx, s.node, "chat", cluster.Last(20)) {
			failures = errors.Join(failures, err)
		}
		return failures
	},
	"state": func(ctx context.Context, s *service, id string) error {
		// If requests shared a key, an update whose reply is late would rightly fail with an unknown outcome.
		_, err := s.accounts.Update(ctx, "visitor-"+id, increment)
		return err
	},
}

func (s *service) newMux() *http.ServeMux {
	mux := http.NewServeMux()
	mux.Handle("/ready", s.node.Health())
	mux.Handle("/metrics", dashboard.Metrics(s.node))
	mux.Handle("/goroutines", pprof.Handler("goroutine"))
	handle := func(pattern string, f func(*http.Request) (any, error)) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			result, err := f(r)
			if err != nil {
				http.Error(w, err.Error(), cluster.HTTPStatus(err))
				return
			}
			_ = json.NewEncoder(w).Encode(result) // The client reports a broken connection.
		})
	}
	handle("/do/{operation}/{id}", func(r *http.Request) (any, error) {
		return nil, operations[r.PathValue("operation")](r.Context(), s, r.PathValue("id"))
	})
	handle("/burst/{id}/{size}", s.sendBurst)
	handle("/batch/{size}", s.sendBatch)
	handle("/owners", s.listOwners)
	handle("/totals", s.readTotals)
	return mux
}

func (s *service) sendBurst(r *http.Request) (any, error) {
	var uploads []cluster.Message
	var videos []jobs.BatchItem
	for _, id := range listIDs(r.PathValue("id"), must(strconv.Atoi(r.PathValue("size")))) {
		uploads = append(uploads, convert{id})
		videos = append(videos, jobs.BatchItem{ID: id, Message: render{id}})
	}
	return nil, errors.Join(
		s.node.SendBatch(r.Context(), cluster.Any(), uploads),
		jobs.StartBatch(r.Context(), s.node, videos),
	)
}

func (s *service) sendBatch(r *http.Request) (any, error) {
	var rows []cluster.Message
	for row := range must(strconv.Atoi(r.PathValue("size"))) {
		rows = append(rows, importRow{row})
	}
	return nil, s.node.SendBatch(r.Context(), cluster.Any(), rows)
}

// ownership is one node's view of the cluster.
type ownership struct {
	Node    string
	Members int
	Keys    []string            // the keys whose tasks this node should run
	Present map[string][]string // the keys in its copy of the directory, by node
}

func (s *service) listOwners(*http.Request) (any, error) {
	own := ownership{Node: s.node.ID(), Members: len(s.node.Members()), Present: map[string][]string{}}
	for _, e := range s.devices.List("") {
		own.Present[e.Node] = append(own.Present[e.Node], e.Key)
	}
	for spread, keys := range map[string][]string{"poll": listIDs("device", deviceCount), "scrape": listIDs("target", 6)} {
		for _, key := range keys {
			if owner, _ := s.node.View().Owner(spread, key); owner.ID == s.node.ID() {
				own.Keys = append(own.Keys, key)
			}
		}
	}
	return own, nil
}

type totals struct{ Increments, DeadLetters int }

func (s *service) readTotals(r *http.Request) (any, error) {
	var sum totals
	accounts, err := s.accounts.All(r.Context())
	if err != nil {
		return nil, err
	}
	for _, value := range accounts {
		sum.Increments += value
	}
	for _, err := range s.node.DeadLetters().List(r.Context(), "") {
		if err != nil {
			return nil, err
		}
		sum.DeadLetters++
	}
	return sum, nil
}

func listIDs(prefix string, count int) (ids []string) {
	for i := range count {
		ids = append(ids, fmt.Sprint(prefix, "-", i))
	}
	return ids
}
