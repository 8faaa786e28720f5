package membership

import "context"

// measured holds the samples of one side in one case.
type measured struct {
	samples []float64
	// note explains how to interpret the samples.
	note string
}

// side is one of the two implementations: a cluster of n members, one of which joins, leaves and fails.
type side interface {
	// form measures the formation of new clusters.
	form(ctx context.Context, rounds int) (measured, error)
	// start creates the cluster for the other cases.
	start(ctx context.Context) error
	join(ctx context.Context, rounds int) (measured, error)
	crash(ctx context.Context, rounds int) (measured, error)
	// noticeHang measures until all members tell their programs to avoid a suspended process.
	noticeHang(ctx context.Context, rounds int) (measured, error)
	// hang measures until all members see a suspended process as dead.
	hang(ctx context.Context, rounds int) (measured, error)
	// falseDeaths returns the number of live members that were declared dead.
	falseDeaths() int
	close()
}
