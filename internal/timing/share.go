package timing

import (
	"context"
	"sync"
	"time"
)

// ShareDeadline calls read for each index below n, a few at a time, and waits for all calls. While other calls are
// still queued, each gets only half of ctx's remaining time, so that slow calls can't use it all up.
func ShareDeadline(ctx context.Context, n int, read func(ctx context.Context, i int)) {
	const atOnce = 3 // leaves a connection free in pgx's smallest default pool
	slots := make(chan struct{}, atOnce)
	var running sync.WaitGroup
	defer running.Wait()
	for i := range n {
		slots <- struct{}{}
		running.Go(func() {
			defer func() { <-slots }()
			deadline, hasDeadline := ctx.Deadline()
			if !hasDeadline || n-i <= atOnce {
				read(ctx, i)
				return
			}
			limited, cancel := context.WithTimeout(ctx, time.Until(deadline)/2)
			defer cancel()
			read(limited, i)
		})
	}
}
