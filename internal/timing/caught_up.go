package timing

// IsCaughtUp reports whether the last fetch has left few events, in a store where small fetches are cheap.
func (p *Pace) IsCaughtUp() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.leftOver == fewLeft && p.spacing == 0
}
