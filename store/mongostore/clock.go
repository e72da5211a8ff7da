package mongostore

import (
	"context"
	"time"
)

// now estimates the MongoDB server's time, so that all processes agree on when a lease expires. It rarely needs a round
// trip.
func (m *mongoStore) now(ctx context.Context) (time.Time, error) {
	return m.clock.Now(ctx, m.askForTime)
}

func (m *mongoStore) askForTime(ctx context.Context) error {
	_, err := m.runHello(withoutSession(ctx))
	return err
}
