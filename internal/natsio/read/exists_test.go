package read

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natstest"
)

const (
	noStream   = `{"error":{"code":404,"err_code":10059}}`
	noConsumer = `{"error":{"code":404,"err_code":10014}}`
	described  = `{"name":"C","config":{"name":"S"}}`
)

// scriptAPI returns a client of a server without JetStream, on which script answers the API after a delay.
func scriptAPI(t *testing.T, script func(subject string) (reply string, delay time.Duration)) jetstream.JetStream {
	t.Helper()
	s, err := server.NewServer(&server.Options{DontListen: true, NoSigs: true, NoSystemAccount: true})
	must(t, err)
	s.Start()
	t.Cleanup(func() {
		s.Shutdown()
		s.WaitForShutdown()
	})
	nc := (&natstest.Mem{Server: s}).Dial(t)
	for _, subjects := range []string{"$JS.API.STREAM.>", "$JS.API.CONSUMER.>"} {
		_, err = nc.Subscribe(subjects, func(m *nats.Msg) {
			reply, delay := script(m.Subject)
			time.AfterFunc(delay, func() { _ = m.Respond([]byte(reply)) })
		})
		must(t, err)
	}
	js, err := jetstream.New(nc)
	must(t, err)
	return js
}

func TestReadWaitsForAMetaLeaderThatLags(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		applied := time.Now().Add(natsio.RequestTimeout + time.Second)
		js := scriptAPI(t, func(subject string) (string, time.Duration) {
			switch {
			case !strings.Contains(subject, "MSG.GET"):
				return described, 0
			case time.Now().Before(applied):
				return noStream, 0
			}
			return `{"message":{"seq":1}}`, 0
		})
		if _, _, err := Get(t.Context(), js.Conn(), "S", Query{Seq: 1}); err == nil || isNotFound(err) || natsio.IsPermanent(err) {
			t.Errorf("got %v, want a transient error", err)
		}
		if _, ok, err := Get(t.Context(), js.Conn(), "S", Query{Seq: 1}); !ok {
			t.Errorf("got %v, want the message", err)
		}
	})
}

func TestOnlyTheMetaLeaderKnowsThatAConsumerIsMissing(t *testing.T) {
	for name, c := range map[string]struct {
		link, delay time.Duration
		want        error
	}{
		"missing":                  {0, 0, jetstream.ErrConsumerNotFound},
		"missing, slow link":       {600 * time.Millisecond, 0, jetstream.ErrConsumerNotFound},
		"being created":            {0, unappliedDelay, nil},
		"being created, slow link": {600 * time.Millisecond, unappliedDelay, nil},
	} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				created := time.Now().Add(1500 * time.Millisecond)
				js := scriptAPI(t, func(subject string) (string, time.Duration) {
					if strings.Contains(subject, "CONSUMER") && time.Now().Before(created) {
						return noConsumer, c.link + c.delay
					}
					return described, c.link
				})
				if _, err := Consumer(t.Context(), js, "S", "C"); !errors.Is(err, c.want) {
					t.Errorf("got %v, want %v", err, c.want)
				}
			})
		})
	}
}

func TestIncompleteListsFail(t *testing.T) {
	for name, streams := range map[string]string{
		"no response": `{"missing":["S"]}`,
		"no leader":   `{"streams":[{"config":{"name":"S"},"cluster":{}}]}`,
	} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				nc := scriptAPI(t, func(subject string) (string, time.Duration) {
					if subject == "$JS.API.STREAM.LIST" {
						return streams, 0
					}
					return `{"config":{"num_replicas":3},"state":{"consumer_count":1}}`, 0
				}).Conn()
				for wanted, want := range map[string]error{"S": ErrNoQuorum, "other": nil} {
					if _, err := Streams(t.Context(), nc, "shop", func(s string) bool { return s == wanted }); !errors.Is(err, want) {
						t.Errorf("stream %s: got %v, want %v", wanted, err, want)
					}
				}
				if _, err := Consumers(t.Context(), nc, "S"); !errors.Is(err, errNotApplied) {
					t.Errorf("a list without the stream's consumer returned %v", err)
				}
			})
		})
	}
}

func TestMissingStreamBesideASubscriber(t *testing.T) {
	nc := natstest.Dial(t, natstest.StartCluster(t, 3).URL())
	js, _ := createStream(t, nc, jetstream.StreamConfig{Replicas: 3})
	_, err := nc.Subscribe(">", func(*nats.Msg) {})
	must(t, err)
	for stream, want := range map[string]bool{"S": true, "T": false} {
		for name, ask := range map[string]func(context.Context) (bool, error){
			"lookUp": readerOf(nc, stream).lookUp,
			"Exists": func(ctx context.Context) (bool, error) { return Exists(ctx, nc, stream) },
		} {
			if exists, err := ask(t.Context()); exists != want || err != nil {
				t.Errorf("%s of %s: got %t, %v", name, stream, exists, err)
			}
		}
	}
	if _, err := Page(t.Context(), nc, "T", Query{Seq: 1, NextBySubj: ">", Batch: 1}); !isNotFound(err) {
		t.Errorf("a read returned %v", err)
	}
	err = AbortIfMissing(t.Context(), nc, "T", func(ctx context.Context) error {
		_, err := js.Publish(ctx, "t", nil)
		return err
	})
	if !errors.Is(err, jetstream.ErrNoStreamResponse) {
		t.Errorf("a write returned %v", err)
	}
}
