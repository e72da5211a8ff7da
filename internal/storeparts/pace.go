package storeparts

import (
	"sync"
	"time"
)

// Pace distinguishes a busy stream from a quiet one. A stream is busy if something happens more than 40 times per
// second, and more than four times in a row. The zero value is ready to use. It is safe for concurrent use.
type Pace struct {
	mu   sync.Mutex
	owed time.Time // until when the stream would have to stay idle to average 40 per second
}

// Add counts one occurrence, and reports whether the stream is busy.
func (p *Pace) Add(now time.Time) (isBusy bool) {
	const (
		each  = 25 * time.Millisecond
		burst = 4
	)
	p.mu.Lock()
	defer p.mu.Unlock()
	debt := min(max(p.owed.Sub(now), 0), 2*burst*each) + each
	p.owed = now.Add(debt)
	return debt > burst*each
}
