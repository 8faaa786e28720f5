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
		workBytes   int64
		metadata    map[string]string
		isChosen    bool
		startsSmall bool
	}{
		"a budget":          {storage: "4GB", workBytes: defaultBytes, metadata: budget},
		"a reduced size":    {storage: "4GB", workBytes: 300 * mib},
		"a default size":    {storage: "6200MB", workBytes: defaultBytes},
		"little is left":    {storage: "4GB", workBytes: defaultBytes, startsSmall: true},
		"a chosen size":     {storage: "4GB", workBytes: 300 * mib, isChosen: true, startsSmall: true},
		"an automatic size": {storage: "4GB", workBytes: 64 * mib, metadata: automatic, startsSmall: true},
	} {
		t.Run(name, func(t *testing.T) {
			server := natstest.Start(t, natstest.ConfigText("jetstream { max_file: "+c.storage+" }"))
			nc := natstest.Dial(t, server.URL())
			js, err := jetstream.New(nc)
			if err != nil {
				t.Fatal(err)
			}

			work := Config(cluster, wire.Work, jetstream.StreamConfig{MaxBytes: c.workBytes, Metadata: c.metadata})
			if _, err := js.CreateStream(t.Context(), work); err != nil {
				t.Fatal(err)
			}

			o := Options{Cluster: cluster, Configure: func(config *jetstream.StreamConfig) {
				if c.isChosen && config.Name == work.Name {
					config.MaxBytes = c.workBytes
				}
			}}
			events := Config(cluster, wire.Events, jetstream.StreamConfig{})
			if err := Ensure(t.Context(), nc, o, events); err != nil {
				t.Fatal(err)
			}

			got := info(t, nc, events.Name).Config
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
