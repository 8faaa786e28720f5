package request

import (
	"bytes"
	"crypto/rand"
	"errors"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/routing/internal/handler"
)

func TestFitReply(t *testing.T) {
	const limit = 4 << 10
	report, noise := bytes.Repeat([]byte(`{"seq":1},`), limit), make([]byte, 2*limit)
	_, _ = rand.Read(noise)
	for name, c := range map[string]struct {
		answer      handler.Answer
		mayCompress bool
		want        string // a prefix of what the caller gets
	}{
		"small":          {handler.Answer{Data: []byte("ok")}, true, "ok"},
		"large":          {handler.Answer{Data: report}, false, errTooLarge.Message},
		"large report":   {handler.Answer{Data: report}, true, string(report)},
		"incompressible": {handler.Answer{Data: noise}, true, errTooLarge.Message},
		"long error":     {errorReply(errors.New("the cause " + strings.Repeat("ä", limit))), false, "the cause ää"},
	} {
		sent := fitReply(c.answer, limit, c.mayCompress)
		if size := (&nats.Msg{Header: sent.Header, Data: sent.Data}).Size(); size > limit {
			t.Errorf("%s: the reply has %d bytes", name, size)
		}
		if got, err := expandReply(sent); err != nil || !strings.HasPrefix(string(got.Data), c.want) {
			t.Errorf("%s: the caller gets %.40q and %v", name, got.Data, err)
		}
	}
}
