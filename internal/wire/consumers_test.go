package wire

import (
	"strings"
	"testing"
)

func TestPortableNamesNeverChange(t *testing.T) {
	for got, want := range map[string]string{
		PortableNaming.WorkConsumer("order.place"): "w+order+place",
		PortableNaming.WorkConsumer("Order.Place"): "w+Order+Place=41",
		PortableNaming.NodeConsumer("web-1"):       "n+web-1",
		PortableNaming.NodeConsumer("WEB-1"):       "n+WEB-1=7",
	} {
		if got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestPortableNamesAreDistinctFileNames(t *testing.T) {
	longest := strings.Repeat("X", MaxName) + "." + strings.Repeat("X", MaxKind-MaxName-1)
	seen := map[string]string{}
	for _, kind := range []string{"ab", "aB", "Ab", "AB", "a.b", "A.b", "a-b", "a_b", "ab1", "con", longest, strings.ToLower(longest)} {
		if err := CheckKind(kind); err != nil {
			t.Fatal(err)
		}
		name := PortableNaming.WorkConsumer(kind)
		if len(name) > 255 || strings.ContainsAny(name, `<>:"/\|?*. `) {
			t.Errorf("NTFS or NATS rejects %s", name)
		}
		if other, ok := seen[strings.ToLower(name)]; ok {
			t.Errorf("%s and %s share the directory %s", kind, other, name)
		}
		seen[strings.ToLower(name)] = kind
	}
}

func TestParseNodeConsumer(t *testing.T) {
	for _, naming := range []Naming{ClassicNaming, PortableNaming} {
		for _, id := range []string{"web-1", "Web-1", "-"} {
			if got, ok := ParseNodeConsumer(naming.NodeConsumer(id)); !ok || got != id {
				t.Errorf("%s is parsed as %q, %v", naming.NodeConsumer(id), got, ok)
			}
		}
		if _, ok := ParseNodeConsumer(naming.WorkConsumer("n")); ok {
			t.Errorf("%s is taken for the consumer of a node", naming.WorkConsumer("n"))
		}
	}
}

func TestUnknownNamingIsRejected(t *testing.T) {
	if _, err := ParseNaming(map[string]string{NamingKey: "future"}); err == nil {
		t.Error("a node would create a second set of consumers")
	}
}
