package embedded

import (
	"errors"
	"log"
	"log/slog"
	"strings"
	"testing"

	"github.com/catga/catga-go/internal/natstest"
)

// printed returns what do logs to slog.Default.
func printed(t *testing.T, do func()) string {
	t.Helper()
	var text natstest.Transcript
	defer log.SetOutput(log.Writer())
	log.SetOutput(&text)
	do()
	return text.String()
}

func TestDangerousSettingsAreNotSilent(t *testing.T) {
	natstest.Scenario(t)
	dial := func(cfg Config) {
		s, err := DialOrStart(t.Context(), "", cfg)
		if err != nil {
			t.Fatal(err)
		}
		_ = s.Close()
	}
	begin := func(cfg Config) {
		s, err := Start(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		_ = s.Close()
	}
	for name, c := range map[string]struct {
		do   func(Config)
		cfg  Config
		want string
	}{
		"a private server because the URL is empty": {dial, Config{}, "the URL of the NATS server is empty"},
		"a private server that was asked for":       {begin, Config{}, ""},
		"a token in quotes":                         {begin, Config{Addr: "127.0.0.1:0", Token: `"open"`}, ""},
		"an address that others reach with login":   {begin, Config{Addr: "0.0.0.0:0", Token: "open"}, ""},
		"a loopback address":                        {begin, Config{Addr: "127.0.0.1:0"}, ""},
	} {
		text := printed(t, func() { c.do(c.cfg) })
		if !strings.Contains(text, c.want) || c.want == "" && text != "" {
			t.Errorf("%s: printed %q, want %q", name, text, c.want)
		}
		var own strings.Builder
		c.cfg.Log = slog.New(slog.NewTextHandler(&own, &slog.HandlerOptions{Level: slog.LevelWarn}))
		if text := printed(t, func() { c.do(c.cfg) }); text != "" || !strings.Contains(own.String(), c.want) {
			t.Errorf("%s: printed %q and logged %q", name, text, own.String())
		}
	}
}

func TestRequiredServer(t *testing.T) {
	natstest.Scenario(t)
	_, err := DialOrStart(t.Context(), " ", Config{Required: true})
	if !errors.Is(err, ErrConfig) || !strings.HasPrefix(err.Error(), "embedded: start: ") {
		t.Errorf("got %v", err)
	}
}
