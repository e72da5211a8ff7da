package timing

import "time"

// IsCaughtUp reports whether the last fetch has left few events, in a store where small fetches are cheap.
func (p *Pace) IsCaughtUp() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.leftOver == fewLeft && p.spacing == 0
}

// HasBusyKeys reports whether an event has waited for its key within the last second.
func (p *Pace) HasBusyKeys() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Since(p.keyWaitAt) < time.Second
}
