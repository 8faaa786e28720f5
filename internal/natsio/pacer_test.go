package natsio

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

const testFailover = failoverElections * time.Second

func newPacer(members int) *Pacer {
	p := &Pacer{}
	p.SetMembers(p, members)
	p.SetElectionTimeout(time.Second)
	return p
}

// countAttempts returns how often an operation that always fails is attempted in a period.
func countAttempts(ctx context.Context, p *Pacer, period time.Duration) (attempts int) {
	retries := Retries{First: 200 * time.Millisecond, Max: 200 * time.Millisecond, Pacer: p}
	for began := time.Now(); time.Since(began) < period; retries.Wait(ctx) {
		attempts++
	}
	return attempts
}

func TestRetriesDoubleUpToTheirCap(t *testing.T) {
	retries := Retries{First: time.Second, Max: 5 * time.Second}
	for range 2 {
		for _, want := range []time.Duration{1, 2, 4, 5, 5} {
			want *= time.Second
			if got := retries.Next(t.Context()); got > want || got < want*3/4 {
				t.Errorf("Next() = %v, want up to a quarter less than %v", got, want)
			}
		}
		retries.Reset()
	}
}

func TestGradualRetriesFollowTheLengthOfTheOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		retries := Retries{First: time.Second, Max: time.Minute, IsGradual: true}
		for began := time.Now(); time.Since(began) < time.Hour; {
			want := min(max(time.Since(began)/4, time.Second), time.Minute)
			got := retries.Next(t.Context())
			if got > want || got < want*3/4 {
				t.Fatalf("Next() = %v after %v, want up to a quarter less than %v", got, time.Since(began), want)
			}
			Sleep(t.Context(), got)
		}
	})
}

func TestRateOfRetriesDoesNotGrowWithTheCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		want := smallCluster * countAttempts(t.Context(), nil, time.Minute)
		for _, members := range []int{32, 64, 200} {
			p := newPacer(members)
			countAttempts(t.Context(), p, testFailover)

			got := members * countAttempts(t.Context(), p, time.Minute)
			if got < want*3/4 || got > want*4/3 {
				t.Errorf("%d members make %d attempts, want about %d", members, got, want)
			}
		}
	})
}

func TestPacerSlowsOnlyALastingOutageOfALargeCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		p := newPacer(1000)
		expect := func(ctx context.Context, when string, wantSlower bool) {
			t.Helper()
			got := p.Stretch(ctx, time.Second)
			if isSlower := got > time.Second; isSlower != wantSlower || got > time.Second+maxPause {
				t.Errorf("%s: Stretch(1s) = %v, want slower = %t, and by at most %v", when, got, wantSlower, maxPause)
			}
		}

		countAttempts(ctx, p, testFailover-time.Second)
		expect(ctx, "during a failover", false)
		countAttempts(ctx, p, time.Minute)
		expect(ctx, "in an outage", true)
		expect(Unpaced(ctx), "for an urgent request", false)

		p.SetMembers(p, smallCluster)
		expect(ctx, "in a small cluster", false)
		p.SetMembers(p, 1000)

		Sleep(ctx, 2*failureGap)
		p.extendFailures(0)
		expect(ctx, "at the start of the next outage", false)
	})
}

func TestSuspendEndsAPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPacer(1000)
		countAttempts(t.Context(), p, time.Minute)
		time.AfterFunc(time.Second, func() { p.Suspend() })

		began := time.Now()
		p.Pause(t.Context(), began.Add(-time.Minute))
		if took := time.Since(began); took != time.Second || p.IsSlowing() {
			t.Errorf("Pause() took %v, and IsSlowing() = %t; want 1s and false", took, p.IsSlowing())
		}
	})
}
