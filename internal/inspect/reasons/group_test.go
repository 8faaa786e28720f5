package reasons

import "testing"

func TestSameReason(t *testing.T) {
	for reason, want := range map[string]string{
		"order 17 of ana@example.com: answered 502": "order … of … answered 502",
		"no user 4bf92f3577b34da6a3ce929d0e0e4736":  "no user …",
		"job 7d444840-9dc0-11d1-b245-5ffdce74fad2":  "job …",
		"the database is away":                      "the database is away",
	} {
		if got := Normalize(reason); got != want {
			t.Errorf("%q becomes %q, want %q", reason, got, want)
		}
	}
	if GroupOf("a", "no user 17") != GroupOf("a", "no user 4711") || GroupOf("a", "x") == GroupOf("b", "x") {
		t.Error("a group has one kind and one reason")
	}
}
