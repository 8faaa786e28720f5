package provision

import (
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natstest"
)

func TestEnsureWaitsWhileTheAccountLoads(t *testing.T) {
	const (
		disabled = `{"error": {"code": 503, "err_code": 10039}}`
		notFound = `{"error": {"code": 404, "err_code": 10059}}`
	)
	for loadTime, want := range map[time.Duration]error{time.Second: natsio.ErrMissing, time.Hour: natsio.ErrNoJetStream} {
		t.Run(loadTime.String(), func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				s, err := server.NewServer(&server.Options{DontListen: true, NoSigs: true, NoSystemAccount: true})
				if err != nil {
					t.Fatal(err)
				}
				s.Start()
				defer s.Shutdown()
				nc := natstest.Dial(t, "", nats.InProcessServer(s))
				defer nc.Close()

				began := time.Now()
				_, err = nc.Subscribe("$JS.API.>", func(m *nats.Msg) {
					reply := notFound
					if time.Since(began) < loadTime {
						reply = disabled
					}
					_ = m.Respond([]byte(reply))
				})
				if err != nil {
					t.Fatal(err)
				}

				err = Ensure(t.Context(), nc, Options{NoProvision: true}, some("X")...)
				if took := time.Since(began); !errors.Is(err, want) || took > 3*time.Second {
					t.Errorf("Ensure() = %v after %v, want %v within 3s", err, took, want)
				}
			})
		})
	}
}

func TestEnsureWithAJWTDoubtsThatNobodyResponds(t *testing.T) {
	const notFound = `{"error": {"code": 404, "err_code": 10059}}`
	withJWT := nats.UserJWT(func() (string, error) { return "jwt", nil }, func([]byte) ([]byte, error) { return nil, nil })
	for name, c := range map[string]struct {
		options  []nats.Option
		loadTime time.Duration
		want     error
	}{
		"loading":      {[]nats.Option{withJWT}, time.Second, natsio.ErrMissing},
		"no JetStream": {[]nats.Option{withJWT}, time.Hour, natsio.ErrNoJetStream},
		"no JWT":       {nil, time.Second, natsio.ErrNoJetStream},
	} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				s, err := server.NewServer(&server.Options{DontListen: true, NoSigs: true, NoSystemAccount: true})
				if err != nil {
					t.Fatal(err)
				}
				s.Start()
				defer s.Shutdown()
				nc := natstest.Dial(t, "", append(c.options, nats.InProcessServer(s))...)
				defer nc.Close()

				loading := time.AfterFunc(c.loadTime, func() {
					if _, err := nc.Subscribe("$JS.API.>", func(m *nats.Msg) { _ = m.Respond([]byte(notFound)) }); err != nil {
						t.Error(err)
					}
				})
				defer loading.Stop()

				began := time.Now()
				err = Ensure(t.Context(), nc, Options{NoProvision: true}, some("X")...)
				if took := time.Since(began); !errors.Is(err, c.want) || took > 3*time.Second {
					t.Errorf("Ensure() = %v after %v, want %v within 3s", err, took, c.want)
				}
			})
		})
	}
}
