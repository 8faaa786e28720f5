package delivery

import (
	"errors"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/routing/internal/handler"
)

func TestMain(m *testing.M) { natstest.Main(m) }

func TestAdmit(t *testing.T) {
	for _, c := range []struct {
		version string
		crashes int
		want    error
	}{
		{"", 0, nil},
		{wire.Version, maxCrashes - 1, nil},
		{wire.Version, maxCrashes, errPoison},
		{"99", 0, errVersion},
	} {
		if err := Admit(c.version, c.crashes, nil); !errors.Is(err, c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestAdmitRestoresAFinalFailure(t *testing.T) {
	err := Admit("", maxCrashes, &wire.FinalFailure{Reason: "the handler panicked: no", Stack: "main.go:1"})
	if p, ok := errors.AsType[*handler.PanicError](err); !ok || p.Stack != "main.go:1" || err.Error() != "the handler panicked: no" {
		t.Errorf("the reason is %#v", err)
	}
	if err := Admit("", 0, &wire.FinalFailure{}); err == nil || err.Error() == "" {
		t.Errorf("without its text, the reason is %v", err)
	}
}

func TestExpiry(t *testing.T) {
	stored := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	at := func(hours int) time.Time { return stored.Add(time.Duration(hours) * time.Hour) }
	for name, c := range map[string]struct {
		known       func(hour int) bool
		pausedUntil int
		want        int // the first full hour at which the message has expired
	}{
		"no member declares the kind":     {func(int) bool { return false }, 0, 73},
		"the last member is forgotten":    {func(hour int) bool { return hour < 100 }, 0, 101},
		"a short outage does not count":   {func(hour int) bool { return hour < 100 && hour != 80 }, 0, 101},
		"the age counts from the resume":  {func(int) bool { return false }, 200, 273},
		"an early pause makes no changes": {func(hour int) bool { return hour < 100 }, 10, 101},
	} {
		var e Expiry
		hour := 0
		for !stored.Before(e.Cutoff(at(hour), c.known(hour), at(min(hour, c.pausedUntil)))) && hour < 1000 {
			hour++
		}
		if hour != c.want {
			t.Errorf("%s: the message expires after %d hours, want %d", name, hour, c.want)
		}
	}
}
