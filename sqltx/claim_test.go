package sqltx

import (
	"errors"
	"slices"
	"testing"
	"time"
)

var (
	claimEpoch = time.UnixMilli(1_900_000_000_000)
	ownOwner   = newClaimOwner("shop", claimEpoch, "main")
	otherOwner = newClaimOwner("shop", claimEpoch.Add(1), "main")
)

func atSecond(n int) time.Time { return claimEpoch.Add(time.Duration(n) * time.Second) }

func TestJudgeClaims(t *testing.T) {
	type reading struct{ at, heartbeat int } // of the other claim, in seconds
	const free, undecided, refused = "free", "undecided", "refused"
	for name, c := range map[string]struct {
		ownRank  uint32 // 0 for no claim; the other claim has rank 2
		readings []reading
		at       int
		want     string
	}{
		"a claim that was abandoned long ago": {readings: []reading{{0, -60}}, want: free},
		"a recent claim":                      {readings: []reading{{0, -1}, {3, -1}}, at: 3, want: undecided},
		"a recent claim that is not renewed":  {readings: []reading{{0, -1}, {4, -1}}, at: 4, want: free},
		"a recent claim that is given up":     {readings: []reading{{0, -1}, {1, -4}}, at: 1, want: free},
		"a claim from the future":             {readings: []reading{{0, 3600}, {5, 3600}}, at: 5, want: free},
		"a renewed claim":                     {readings: []reading{{0, -1}, {2, 2}}, at: 2, want: refused},
		"a renewed claim with a slow clock":   {readings: []reading{{0, -60}, {3, -57}}, at: 3, want: refused},
		"a rival that hands over":             {readings: []reading{{0, -1}, {2, 2}, {3, -2}}, at: 16, want: refused},
		"a rival that has stopped":            {readings: []reading{{0, -1}, {2, 2}, {17, 2}}, at: 17, want: free},
		"a junior rival":                      {ownRank: 1, readings: []reading{{0, -1}, {2, 2}}, at: 2, want: free},
		"a senior rival that returns":         {ownRank: 3, readings: []reading{{0, -60}, {2, 2}}, at: 2, want: refused},
	} {
		var h claimHistory
		for _, r := range c.readings {
			rows := claim{owner: otherOwner, rank: 2, heartbeat: atSecond(r.heartbeat), relay: "shop/a"}.encode()
			if c.ownRank > 0 {
				rows = append(rows, claim{owner: ownOwner, rank: c.ownRank, heartbeat: atSecond(-60)}.encode()...)
			}
			h = h.withReading(decodeClaims(rows), atSecond(r.at))
		}

		got := refused
		if err := h.judge(func(o claimOwner) bool { return o == ownOwner }, atSecond(c.at)); err == nil {
			got = free
		} else if errors.Is(err, errUndecided) {
			got = undecided
		}
		if got != c.want {
			t.Errorf("%s: the outbox is %s, want %s", name, got, c.want)
		}
	}
}

func TestRenewalReplacesOnlyTheHeartbeat(t *testing.T) {
	own := claim{owner: ownOwner, rank: 70_000, heartbeat: claimEpoch, relay: "shop/a (sqltx.main, pid 1 on host)"}
	other := claim{owner: otherOwner, rank: 1, heartbeat: claimEpoch, relay: "shop/b"}
	stored := slices.Concat(own.encode(), other.encode())
	if got := decodeClaims(stored); got[ownOwner] != own || got[otherOwner] != other {
		t.Errorf("decodeClaims() = %+v, want %+v and %+v", got, own, other)
	}

	own.heartbeat = atSecond(3)
	if remove, insert := planRenewal(stored, own); len(remove) != 1 || len(insert) != 1 {
		t.Errorf("a renewal deletes %d rows and inserts %d, want 1 and 1", len(remove), len(insert))
	}

	own.heartbeat = own.heartbeat.Add(claimRetention)
	if remove, _ := planRenewal(stored, own); len(remove) != 1+len(other.encode()) {
		t.Errorf("a late renewal deletes %d rows, want also those of the abandoned claim", len(remove))
	}
}

func TestRestoredClusterIsNotItsOwnRival(t *testing.T) {
	var s claimStore
	s.setOwner(otherOwner)
	for _, heartbeat := range []time.Time{time.Now().Add(-time.Second), time.Now()} {
		s.history = s.history.withReading(map[claimOwner]claim{otherOwner: {owner: otherOwner, heartbeat: heartbeat}}, time.Now())
	}

	s.setOwner(ownOwner)
	if err := errors.Join(s.judgeRelay(), s.judgeSend()); err != nil {
		t.Errorf("the claim from before the restore causes %v", err)
	}
}
