package integrity

import (
	"context"
	"slices"
	"time"

	"github.com/catga/catga-go/embedded/internal/instance"
	"github.com/catga/catga-go/embedded/internal/natsimpl/filestore"
)

// An embedded server reads the files of nats-server before it starts. Recovery truncates a block at its first bad
// checksum, so the public API shows damage only after it has destroyed more. After a crash, the files cannot tell a
// missing block from deleted messages. The server therefore first joins its peers without JetStream, so that it can
// neither vote nor lead, and asks the leaders whether they still have those messages.

// ElectionTimeout is how long a scout waits for leaders before it continues without their word.
const ElectionTimeout = 12 * time.Second

// LaunchScout starts a server that has the name, the identity and the routes of the store, but no JetStream and no clients.
func (s *Store) LaunchScout(ctx context.Context) (*instance.Instance, error) {
	// A copy that is being refilled has forgotten writes that it had acknowledged, so it cannot vouch for a damaged one.
	refilled, isRefilling := s.files.ReadRefill()
	isPartial := func(group string) bool { return isRefilling && !slices.Contains(refilled, group) }
	isIntact := func(c *filestore.Copy) bool {
		return len(c.Damage) == 0 && len(c.Groups) > 0 && !slices.ContainsFunc(c.Groups, isPartial)
	}

	var intact []string
	for _, c := range s.report.Select(isIntact) {
		intact = append(intact, c.Name)
	}
	return instance.Launch(ctx, s.spec.Scout("scout", intact), s.dir)
}
