package delivery

import "context"

// RewriteLedgers rewrites all of a group's ledgers without changing their progress, and makes the next fetch
// re-examine their waiting rows.
//
// Call it after changing the ordering if your store has waiting rows or saves the result of [ledger.Ledger.Held],
// because events could otherwise remain blocked by the old ordering. Any error wraps [rheo.ErrAmbiguous], since the
// new ordering has already been stored.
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
