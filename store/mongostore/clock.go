package mongostore

import (
	"context"
	"time"
)

// now returns the time of the MongoDB server, so that all processes agree on when a lease ends. It rarely asks the server.
func (m *mongoStore) now(ctx context.Context) (time.Time, error) {
	return m.clock.Now(ctx, m.askForTime)
}

func (m *mongoStore) askForTime(ctx context.Context) error {
	_, err := m.runHello(withoutSession(ctx))
	return err
}
