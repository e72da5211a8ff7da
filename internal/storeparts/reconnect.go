package storeparts

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/rheo-go/rheo"
)

// A database restart breaks the listener connections of all processes together. The delays have jitter, so that they do
// not all reconnect at the same moment.

// Reconnect calls listen repeatedly until ctx is cancelled or listen returns [rheo.ErrUnsupported]. The listen
// function should connect, and block until the connection is lost. After an error, Reconnect backs off from 50ms up
// to 5s. A connection that lasts longer than 5s resets the backoff.
func Reconnect(ctx context.Context, listen func(ctx context.Context) error) {
	const (
		shortest = 50 * time.Millisecond
		longest  = 5 * time.Second
	)
	delay := shortest
	for ctx.Err() == nil {
		start := time.Now()
		err := listen(ctx)
		if errors.Is(err, rheo.ErrUnsupported) {
			return
		}
		if err == nil || time.Since(start) > longest {
			delay = shortest
		}
		if err == nil {
			continue
		}
		timer := time.NewTimer(delay/2 + rand.N(delay))
		select {
		case <-timer.C:
		case <-ctx.Done():
		}
		timer.Stop()
		delay = min(2*delay, longest)
	}
}
