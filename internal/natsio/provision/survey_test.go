package provision

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
)

// The nodes of an earlier release enlarge no stream, so a rollback must not find one that has started small.
func TestNewStreamsOfAnOlderClusterDoNotStartSmall(t *testing.T) {
	natstest.Scenario(t)
	const (
		cluster = wire.Cluster("shop")
		mib     = 1 << 20
	)
	budget := map[string]string{wire.MetadataBudget: "4294967296"}
	automatic := map[string]string{wire.MetadataAutomaticSize: "67108864/1073741824"}

	for name, c := range map[string]struct {
		storage     string
		bytes       int64
		metadata    map[string]string
		isChosen    bool
		startsSmall bool
	}{
		"a budget":             {storage: "4GB", bytes: defaultBytes, metadata: budget},
		"a reduced size":       {storage: "4GB", bytes: 300 * mib},
		"a default size":       {storage: "6200MB", bytes: defaultBytes},
		"little is left":       {storage: "4GB", bytes: defaultBytes},
		"beside a chosen size": {storage: "4GB", bytes: defaultBytes, isChosen: true},
		"an automatic size":    {storage: "4GB", bytes: 64 * mib, metadata: automatic, startsSmall: true},
		"both kinds of size":   {storage: "4GB", bytes: 64 * mib, metadata: automatic, isChosen: true, startsSmall: true},
	} {
		t.Run(name, func(t *testing.T) {
			server := natstest.Start(t, natstest.ConfigText("jetstream { max_file: "+c.storage+" }"))
			nc := natstest.Dial(t, server.URL())
			js, err := jetstream.New(nc)
			if err != nil {
				t.Fatal(err)
			}

			o := Options{Cluster: cluster, Configure: func(config *jetstream.StreamConfig) {
				if c.isChosen && config.Name == cluster.Stream(wire.Work) {
					config.MaxBytes = 100 * mib
				}
			}}

			planned := wire.Work
			if c.isChosen {
				planned = wire.Mail
				if err := Ensure(t.Context(), nc, o, Config(cluster, wire.Work, jetstream.StreamConfig{})); err != nil {
					t.Fatal(err)
				}
			}

			first := Config(cluster, planned, jetstream.StreamConfig{MaxBytes: c.bytes, Metadata: c.metadata})
			if _, err := js.CreateStream(t.Context(), first); err != nil {
				t.Fatal(err)
			}

			lanes := Config(cluster, wire.Lanes, jetstream.StreamConfig{})
			if err := Ensure(t.Context(), nc, o, lanes); err != nil {
				t.Fatal(err)
			}

			got := info(t, nc, lanes.Name).Config
			if c.startsSmall && got.MaxBytes > 64*mib {
				t.Errorf("the stream starts with %d MiB, want at most 64", got.MaxBytes/mib)
			}
			if !c.startsSmall && got.MaxBytes < 300*mib {
				t.Errorf("the stream starts with %d MiB, want at least 300", got.MaxBytes/mib)
			}
			if !MayGrow(got) {
				t.Errorf("the stream has the metadata %v, want an automatic size", got.Metadata)
			}
		})
	}
}
