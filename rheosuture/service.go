package rheosuture

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/thejerf/suture/v4"

	"github.com/rheo-go/rheo"
)

// Service adapts a consumer to run under your own suture supervisor. The supervisor restarts it when it fails,
// unless its store was closed or one of its options is invalid.
func Service(consumer *rheo.Consumer) suture.Service { return &service{consumer: consumer} }

type service struct {
	consumer *rheo.Consumer
	token    suture.ServiceToken // set only by Supervisor.Start
	onEnd    func()              // optional; called when the consumer ends for good
	stopped  atomic.Bool         // Supervisor.Stop was called
}

// Serve implements suture.Service.
func (s *service) Serve(ctx context.Context) error {
	if s.stopped.Load() {
		return suture.ErrDoNotRestart
	}
	err := s.consumer.Run(ctx)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if !errors.Is(err, rheo.ErrClosed) && !errors.Is(err, rheo.ErrInvalid) {
		return err
	}
	if s.onEnd != nil {
		s.onEnd()
	}
	return fmt.Errorf("%w: %w", suture.ErrDoNotRestart, err)
}
