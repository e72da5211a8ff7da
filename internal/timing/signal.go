package timing

import "time"

// Goroutines wake each other with signals that mean only "check again". An extra signal is harmless, but a missing one
// leaves a goroutine asleep, so always change the state before sending the signal.

// TrySend signals a goroutine without blocking. The channel must have a buffer of one, so that signals coalesce and
// none is lost.
func TrySend(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// WaitUnlessEnded waits for d, or until ended is closed.
func WaitUnlessEnded(d time.Duration, ended <-chan struct{}) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ended:
	case <-timer.C:
	}
}
