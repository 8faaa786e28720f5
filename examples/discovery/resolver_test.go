package main

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/catga/catga-go/presence"
)

func TestChooseAddresses(t *testing.T) {
	type entries = []presence.Entry[string]
	for _, c := range []struct {
		entries entries
		want    []string
	}{
		{nil, nil},
		{entries{{Value: "b"}, {Value: "a"}, {Value: "b"}}, []string{"a", "b"}},
		{entries{{Value: "b"}, {Value: "a", Unready: true}}, []string{"b"}},
		{entries{{Value: "b", Unready: true}, {Value: "a", Unready: true}}, []string{"a", "b"}},
	} {
		if got := chooseAddresses(c.entries); !slices.Equal(got, c.want) {
			t.Errorf("chooseAddresses(%+v) = %q, want %q", c.entries, got, c.want)
		}
	}
}

func TestClientKeepsTryingAServerThatIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var attempts atomic.Int32
		refuse := grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) {
			attempts.Add(1)
			return nil, errors.New("connection refused")
		})
		options := append(dialOptions(nil), refuse, grpc.WithTransportCredentials(insecure.NewCredentials()))
		conn, err := grpc.NewClient("passthrough:///orders", options...)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		conn.Connect()

		for elapsed := time.Duration(0); elapsed < 5*time.Minute; elapsed += 3 * time.Second {
			time.Sleep(3 * time.Second) // The time is fake.
			if attempts.Swap(0) == 0 {
				t.Fatalf("after %v of downtime, the client made no attempt for 3 s", elapsed)
			}
		}
	})
}
