package rotation

import "time"

// alarm is a timer whose function runs under its member's lock. Callers of its methods must hold that lock.
type alarm struct {
	member *Member
	ring   func()
	at     time.Time
	timer  *time.Timer
}

// ringBy sets the alarm, unless it is already set for an earlier time.
func (a *alarm) ringBy(at time.Time) {
	if a.member.isStopped || a.timer != nil && !at.Before(a.at) {
		return
	}
	a.cancel()
	var timer *time.Timer
	timer = time.AfterFunc(time.Until(at), func() {
		a.member.mu.Lock()
		defer a.member.mu.Unlock()
		if a.timer == timer {
			a.timer = nil
			a.ring()
		}
	})
	a.at = at
	a.timer = timer
}

func (a *alarm) cancel() {
	if a.timer != nil {
		a.timer.Stop()
		a.timer = nil
	}
}
