//go:build long

package limits_test

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nkeys"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natsio/provision"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
)

// These tests run a node under each limit that a server or an account can have. The node must either work, or name the
// setting in an error or a warning.

// limitCase is a configuration of NATS, and what a node does under it. By default, everything works.
type limitCase struct {
	name string // default: the setting

	// These are settings of the server, its jetstream section, the account, the account's jetstream section and the user.
	server, jetStream, account, quota, user string
	tiers                                   jwt.JetStreamTieredLimits

	servers int      // default: 1
	fails   []string // parts of the error of Dial or Join
	warns   string   // a part of the log
	ratio   int64    // how many times larger work may be than any optional stream; 0 for any
}

func listCases() []limitCase {
	tier := jwt.JetStreamLimits{DiskStorage: 400 << 20, Streams: 20, Consumer: 10, MaxAckPending: 100, MaxBytesRequired: true}
	const ackV2 = "feature_flags { js_ack_fc_v2: true }"
	cases := []limitCase{
		{server: "max_payload: 32KB"},
		{server: "max_pending: 2MB"},
		{server: "max_control_line: 512"},
		{server: "max_control_line: 100", fails: []string{"max_control_line"}},
		{server: "max_sub_tokens: 8"},
		{server: "max_sub_tokens: 6", fails: []string{"max_sub_tokens"}},
		{server: "max_sub_tokens: 3", fails: []string{"max_sub_tokens"}},
		{server: "max_subscriptions: 20", fails: []string{"max_subscriptions"}},
		{server: "max_connections: 1"},
		{name: "v2 acks", server: ackV2, user: permissionsWithout("none")},
		{name: "v2 acks, older permissions", server: ackV2, user: permissionsWithout("$JS.ACK.*."), fails: []string{"$JS.ACK.*.*."}},

		{jetStream: "max_file_store: 400MB", ratio: 3},
		{jetStream: "max_file_store: 512MB", ratio: 3},
		{jetStream: "max_file_store: 10GB", ratio: 4},
		{jetStream: "max_file_store: 1GB", servers: 3, ratio: 3},
		{name: "no permission to measure", jetStream: "max_file_store: 2GB", user: permissionsWithout("$JS.API.STREAM.DELETE.")},
		{name: "more servers than replicas", jetStream: "max_file_store: 512MB", servers: 4},
		{jetStream: "max_file_store: 4MB", fails: []string{"max_file_store"}},
		{jetStream: "max_memory_store: 400MB", quota: "max_file: 0", ratio: 3},
		{jetStream: "max_buffered_msgs: 100"},
		{jetStream: "max_buffered_size: 100KB"},
		{jetStream: "request_queue_limit: 20, info_queue_limit: 20", servers: 3},
		{jetStream: `unique_tag: "az:"`, server: `server_tags: ["az:1"]`, servers: 3, fails: []string{"unique_tag"}},
		{jetStream: "limits { max_request_batch: 1 }"},
		{jetStream: "limits { max_request_batch: 100 }", servers: 3},
		{jetStream: "limits { max_ack_pending: 5 }", warns: "max_ack_pending"},
		{jetStream: `limits { duplicate_window: "10s" }`, warns: "duplicate_window"},
		{jetStream: "limits { max_ha_assets: 5 }", servers: 3, fails: []string{"max_ha_assets", "9 streams"}},
		{jetStream: "limits { max_ha_assets: 11 }", servers: 3, fails: []string{"max_ha_assets", "2 per node"}},
		{jetStream: "sync_interval: always, limits { batch { max_msgs: 5 } }"},
		{jetStream: `sync_interval: always, limits { batch { timeout: "1ms" } }`},
		{jetStream: "sync_interval: always, limits { batch { max_inflight_per_stream: 1, max_inflight_total: 1 } }"},

		{account: "limits { max_payload: 32KB }"},
		{account: "limits { max_subscriptions: 20 }", fails: []string{"max_subscriptions"}},
		{account: "limits { max_connections: 0 }", fails: []string{"max_connections"}},

		{quota: "max_file: 400MB", ratio: 3},
		{quota: "max_file: 1200MB", servers: 3, ratio: 3},
		{quota: "max_file: 4MB", fails: []string{"max_file"}},
		{quota: "max_file: 0, max_mem: 400MB", ratio: 3},
		{quota: "max_file: 0, mem_max_stream_bytes: 10MB", ratio: 1},
		{quota: "max_bytes_required: true, disk_max_stream_bytes: 10MB", ratio: 1},
		{quota: "max_streams: 5", fails: []string{"max_streams", "9 streams"}},
		{quota: "max_consumers: 1", fails: []string{"max_consumers"}},
		{quota: "max_ack_pending: 5", warns: "max_ack_pending"},

		{name: "tier R1", tiers: jwt.JetStreamTieredLimits{"R1": tier}, ratio: 3},
		{name: "tier R3", tiers: jwt.JetStreamTieredLimits{"R3": tier}, servers: 3, ratio: 3},
		{name: "no tier R3", tiers: jwt.JetStreamTieredLimits{"R1": tier}, servers: 3, fails: []string{"tier R3", "Config.Replicas"}},
	}
	if !strings.HasPrefix(server.VERSION, "2.14.") {
		cases = append(cases, limitCase{jetStream: "limits { default_max_consumers: 1 }", fails: []string{"default_max_consumers"}})
	}
	return cases
}

func TestLimitsOfServersAndAccounts(t *testing.T) {
	t.Parallel()
	for _, c := range listCases() {
		t.Run(cmp.Or(c.name, c.jetStream, c.server, c.account, c.quota), func(t *testing.T) {
			if c.servers > 1 {
				natstest.Slow(t)
			}
			t.Parallel()
			c.run(t)
		})
	}
}

func TestJoinWarnsOfALimitThatItsConnectionHasExceeded(t *testing.T) {
	nc := natstest.Dial(t, natstest.Start(t, natstest.ConfigText("max_sub_tokens: 8")).URL())
	must(nc.SubscribeSync("1.2.3.4.5.6.7.8.9"))
	var log natstest.Transcript
	n := must(cluster.New(nc, cluster.Config{Cluster: "shop", Log: slog.New(slog.NewTextHandler(&log, nil))}))
	defer n.Close()
	if err := n.Join(t.Context()); err != nil || !strings.Contains(log.String(), "max_sub_tokens") {
		t.Errorf("got the error %v and the log\n%s", err, &log)
	}
}

// A size that the user asks for is granted if it fits, although it leaves less than a share for the optional streams.
func TestRequestedSizeIsKept(t *testing.T) {
	url, login := limitCase{quota: "max_file: 400MB"}.startServers(t)
	const size = 40 << 20
	n := must(cluster.New(natstest.Dial(t, url, login), cluster.Config{Cluster: "shop", MaxBytes: size}))
	defer n.Close()
	if err := n.Join(t.Context()); err != nil {
		t.Fatal(err)
	}
	if sizes := readSizes(t.Context(), n); sizes["work"] != size || sizes["dead"] != size {
		t.Errorf("the sizes are %v, want %d", sizes, size)
	}
}

func readSizes(ctx context.Context, n *cluster.Node) map[string]int64 {
	sizes := map[string]int64{}
	for _, stream := range must(n.Streams().List(ctx)) {
		sizes[stream.Name] = stream.Limits.MaxBytes
	}
	return sizes
}

// readFinalSizes is like readSizes, but returns the size up to which a stream grows.
func readFinalSizes(ctx context.Context, n *cluster.Node) map[string]int64 {
	js := must(jetstream.New(n.Conn()))
	sizes := readSizes(ctx, n)
	for name := range sizes {
		stream, _ := wire.Cluster(n.Cluster()).LookupStream(name)
		sizes[name] = provision.ExpectedLimit(must(js.Stream(ctx, stream.Name)).CachedInfo())
	}
	return sizes
}

func (c limitCase) run(t *testing.T) {
	url, login := c.startServers(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	s, err := joinShop(t, url, login)
	for _, want := range c.fails {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got the error %v, want one with %q", err, want)
		}
	}
	if len(c.fails) > 0 {
		t.Log(err)
		return
	}
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(s.log.String(), c.warns) {
		t.Errorf("Join has not warned of %s", c.warns)
	}
	if err := s.useEveryFeature(ctx); err != nil {
		t.Fatal(err)
	}
	if err := s.Conn().LastError(); err != nil && c.warns == "" {
		t.Errorf("the connection reports %v", err)
	}
	if c.ratio == 0 {
		return
	}
	sizes := readFinalSizes(ctx, s.Node)
	// Of the streams that Join creates, work grows and later keeps its first size.
	for first, optional := range map[string][]string{
		"work":  {"jobs", "lanes", "state.accounts", "state.stock"},
		"later": {"waits", "events", "topics"},
	} {
		for _, name := range optional {
			if sizes[name]*c.ratio < sizes[first] {
				t.Errorf("%s has less than its share: %v", name, sizes)
			}
		}
	}
}

func (c limitCase) startServers(t *testing.T) (url string, login nats.Option) {
	accounts := fmt.Sprintf("accounts { SHOP {\njetstream { %s }\n%s\nusers: [{user: shop, password: shop, %s}]\n} }",
		c.quota, c.account, c.user)
	login = nats.UserInfo("shop", "shop")
	if c.tiers != nil {
		accounts, login = newTieredAccount(c.tiers)
	}
	config := natstest.ConfigText(fmt.Sprintf("%s\njetstream {\nmax_file_store: 1TB\n%s\n}\n%s", c.server, c.jetStream, accounts))
	if c.servers > 1 {
		return natstest.StartCluster(t, c.servers, config).URL(), login
	}
	return natstest.Start(t, config).URL(), login
}

// permissionsWithout returns the permissions of a node, except for the subjects with a prefix. It omits allow_responses,
// which would cover the first ack of each message.
func permissionsWithout(prefix string) string {
	grants := must(cluster.Permissions(cluster.Config{Cluster: "shop"}, stores...))
	publish := slices.DeleteFunc(grants.Publish, func(subject string) bool { return strings.HasPrefix(subject, prefix) })
	return fmt.Sprintf(`permissions: {publish: ["_INBOX.>", "%s"]}`, strings.Join(publish, `", "`))
}

// newTieredAccount returns a server configuration with an operator, because only a JWT can give an account tiers.
func newTieredAccount(tiers jwt.JetStreamTieredLimits) (config string, login nats.Option) {
	operator, account, user := must(nkeys.CreateOperator()), must(nkeys.CreateAccount()), must(nkeys.CreateUser())
	system := jwt.NewAccountClaims(must(must(nkeys.CreateAccount()).PublicKey()))
	shop := jwt.NewAccountClaims(must(account.PublicKey()))
	shop.Limits.JetStreamTieredLimits = tiers
	config = fmt.Sprintf("operator: %q\nsystem_account: %q\nresolver: MEMORY\nresolver_preload { %[2]s: %q, %s: %q }",
		must(jwt.NewOperatorClaims(must(operator.PublicKey())).Encode(operator)),
		system.Subject, must(system.Encode(operator)), shop.Subject, must(shop.Encode(operator)))
	return config, nats.UserJWTAndSeed(must(jwt.NewUserClaims(must(user.PublicKey())).Encode(account)), string(must(user.Seed())))
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
