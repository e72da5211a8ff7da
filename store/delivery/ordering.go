package delivery

import "context"

// RewriteLedgers writes all ledgers of a group again with the same progress, and makes the next fetch look at their waiting rows.
//
// Call it after a change of the ordering, if your store has waiting rows or stores the result of [ledger.Ledger.Held] (until when an ordered
// partition is blocked). Otherwise events could go on waiting because of the old ordering. An error is marked as [rheo.ErrAmbiguous], because
// the new ordering is stored already.
func (e *Engine) RewriteLedgers(ctx context.Context, stream, group string) error {
	err := e.changeGroup(ctx, stream, group, func(g *Group) error {
		return g.updateLedgers(ctx, Query{Partitions: g.allPartitions, WithConfig: true}, func(_ context.Context, s *step) error {
			s.write.Wakes = true
			for _, c := range s.ledgers {
				// kvstore's SetOrdering and mongostore's replaceConfig do this themselves, without RewriteLedgers.
				c.Ledger.WakeRows()
				c.isChanged = true
			}
			return nil
		})
	})
	return markAmbiguous(err, true)
}
