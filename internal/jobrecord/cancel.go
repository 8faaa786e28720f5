package jobrecord

import "context"

const canceled = "canceled"

// Cancel marks an unfinished job as canceled because an operator drops its message.
func (s *Store) Cancel(ctx context.Context, kind, id string) error {
	_, err := s.Update(ctx, kind, id, func(r *Record) bool {
		unfinished := r.State == Waiting || r.State == Running
		r.State = canceled
		return unfinished
	})
	return err
}
