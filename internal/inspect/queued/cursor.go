package queued

import "github.com/catga/catga-go/internal/wire"

// CursorBefore returns the cursor that makes a listing begin at a sequence of the work queue or the lanes of a kind.
func CursorBefore(family wire.Family, kind string, seq uint64) string {
	return position{queueName{family, kind}, seq - 1}.String()
}
