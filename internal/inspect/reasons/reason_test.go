package reasons

import (
	"fmt"
	"testing"
)

func TestReasonsThatDifferInAnIDFormOneGroup(t *testing.T) {
	for _, format := range []string{
		"order %d not found", "no such order: %d", "order %d: answered 502", "invoice INV-2026-%d is locked",
		"user%d is gone", "GET /orders/%d/items: 503", "customer id=%d is blocked", "balance is -%d", "order #%d failed",
		`Post "https://shop%d.example/hook": EOF`, "dial tcp 10.0.0.7:%d: connection refused", "no row %x", "waited %dms",
		`{"error":"card_declined","order":%d}`, "unknown account (%d)",
	} {
		groups := map[string]bool{}
		for id := range 1200 {
			if text := fmt.Sprintf("%x", id); format != "no row %x" || isVariable(text) { // Short hex is like a word.
				groups[Normalize(fmt.Sprintf(format, id))] = true
			}
		}
		if len(groups) != 1 {
			t.Errorf("%q makes %d groups: %.300s", format, len(groups), fmt.Sprint(groups))
		}
	}
	for _, pair := range [][2]string{
		{`no user "ann"`, `no user "Bob van Dyk"`},
		{`can't find 'ann', it's gone`, `can't find 'bob', it's gone`},
		{`unknown product: "red shoes"`, `unknown product: "hat"`},
		{"no cus_NffrFeUfNV2Hib", "no cus_QxTbWmZkPaLrYd"},
		{"job 01ARZ3NDEKTSV4RRFFQ69G5FAV", "job ABCDEFGHIJKLMNOPQRSTUVWXYZ"},
		{"job 7d444840-9dc0-11d1-b245-5ffdce74fad2", "job deadbeef-abcd-4fff-afff-000000000000"},
		{"dial [2001:db8::1]:443: refused", "dial [fe80::abcd]:80: refused"},
		{"from 10.0.0.1 at 2026-01-02T15:04:05Z", "from 192.168.100.200 at 2027-11-12T01:02:03.456+02:00"},
		{"mail to ann@example.com bounced", "mail to bob.b@example.org bounced"},
		{"took 1.5s", "took 2m3s"},
	} {
		if a, b := Normalize(pair[0]), Normalize(pair[1]); a != b {
			t.Errorf("%q become %q and %q", pair, a, b)
		}
	}
}

func TestDifferentErrorsStayApart(t *testing.T) {
	for _, format := range []string{
		"%d", "status %d", "HTTP %d", "HTTP/1.1 %d", "order 17: answered %d", "status_code=%d", "StatusCode: %d",
		`{"status":%d}`, "POST /orders/17: %d", "upstream failed (%d)", "the gateway returned %d", "failed with %d",
		`Post "https://a.example/1": %d`, "webhook -> %d",
	} {
		groups := map[string]bool{}
		codes := []int{400, 401, 404, 429, 500, 502, 503}
		for _, code := range codes {
			groups[Normalize(fmt.Sprintf(format, code))] = true
		}
		if len(groups) != len(codes) {
			t.Errorf("%q makes the groups %v", format, groups)
		}
	}
	for _, pair := range [][2]string{
		{"order 17 not found", "order 17 is locked"},
		{"stripe 502 Bad Gateway", "stripe 503 Bad Gateway"},
		{`{"error":"card_declined"}`, `{"error":"rate_limited"}`},
		{`bank: "card was declined"`, `bank: "try again later"`},
		{"AccessDeniedException", "NoSuchKeyException"},
		{"s3 is down", "ec2 is down"},
		{"exit status 1", "exit status 137"},
		{"failed (SQLSTATE 23505)", "failed (SQLSTATE 40P01)"},
		{"can't connect, won't retry", "can't parse, won't retry"},
	} {
		if a := Normalize(pair[0]); a == Normalize(pair[1]) {
			t.Errorf("%q both become %q", pair, a)
		}
	}
}

func FuzzNormalizeReason(f *testing.F) {
	for _, seed := range []string{"", `"`, `""`, "'' ``", "-", "\xff\"\xff\"", `a "b \" 1" -1 a::b x@y`} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, reason string) {
		if (Normalize(reason) == "") != (reason == "") {
			t.Errorf("%q becomes %q", reason, Normalize(reason))
		}
	})
}
