package program

import (
	"slices"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"github.com/catga/catga-go/internal/wire"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestASeedIsOneProgramThatSurvivesAFile(t *testing.T) {
	for seed := range uint64(50) {
		text := Generate(seed, Features{}).String()
		if text != Generate(seed, Features{}).String() {
			t.Fatalf("seed %d has two programs", seed)
		}
		parsed, err := Parse([]byte(text))
		if err != nil || parsed.String() != text {
			t.Fatalf("seed %d changes in a file: %v", seed, err)
		}
	}
}

func TestParseRejectsMistakes(t *testing.T) {
	for _, text := range []string{``, `{}`, `{"Nodes":1,"Limit":1,"Nodez":2}`, `{"Nodes":1,"Limit":1,"Backoff":"soon"}`} {
		if _, err := Parse([]byte(text)); err == nil {
			t.Errorf("Parse accepts %s", text)
		}
	}
}

func TestFeatures(t *testing.T) {
	if _, err := ParseFeatures("lane,lanez"); err == nil {
		t.Error("an unknown feature is accepted")
	}
	only, err := ParseFeatures("only,send,key")
	if err != nil {
		t.Fatal(err)
	}
	calm, err := ParseFeatures("no-faults,no-hours")
	if err != nil {
		t.Fatal(err)
	}
	for seed := range uint64(20) {
		if slices.ContainsFunc(Generate(seed, only).Ops, func(op Op) bool { return op.Do != Send || op.Key == "" }) {
			t.Errorf("seed %d does more than send to keys", seed)
		}
		if slices.ContainsFunc(Generate(seed, calm).Ops, func(op Op) bool { return op.Do.IsFault() }) {
			t.Errorf("seed %d has a fault", seed)
		}
	}
}

func TestHalfOfTheSeedsHaveThreeServers(t *testing.T) {
	const seeds = 400
	sizes := map[int]int{}
	verbs := map[Verb]bool{}
	for seed := range uint64(seeds) {
		p := Generate(seed, Features{})
		sizes[p.Servers]++
		for _, op := range p.Ops {
			verbs[op.Do] = true
		}
	}
	if sizes[3] < seeds/2 || sizes[5] == 0 || sizes[0] == 0 {
		t.Errorf("the numbers of seeds by cluster size are %v", sizes)
	}
	for _, verb := range append(listServerFaults(), Hold, Resize) {
		if !verbs[verb] {
			t.Errorf("no seed has %s", verb)
		}
	}
}

func TestUnthrottledKeySharesAPartition(t *testing.T) {
	if got, want := wire.PartitionOf(unthrottledKey), wire.PartitionOf("k1"); got != want {
		t.Errorf("the key is in partition %d instead of %d, so no throttled key can delay it", got, want)
	}
}

func TestShrinkKeepsOnlyWhatMatters(t *testing.T) {
	features, err := ParseFeatures("start,cancel,await-children,sleep,no-batch,no-outcome")
	if err != nil {
		t.Fatal(err)
	}
	fails := func(p *Program) bool {
		text := p.String()
		return strings.Contains(text, `"Do":"cancel"`) && strings.Contains(text, `"Do":"sleep"`)
	}
	p := Generate(1, features)
	if !fails(&p) {
		t.Fatal("the seed lacks the operations of this test: choose another one")
	}
	small := Shrink(p, "", fails)
	if !fails(&small) || len(small.Ops) != 2 || strings.Count(small.String(), `"Do":"sleep"`) != 1 || small.Nodes != 1 {
		t.Errorf("the shrunk program is\n%v", small)
	}
}
