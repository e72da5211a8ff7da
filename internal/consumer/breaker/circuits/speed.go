package circuits

import (
	"hash/maphash"
	"slices"
	"strings"
	"time"
)

// Five seconds is slow for a mail but quick for an export, and one consumer often handles both. A call is therefore
// compared only with the usual duration of its own event type.

const (
	minSlow = time.Second
	// A call is slow at slowFactor times the usual duration. A failed call is slow sooner, because its time was wasted.
	slowFactor        = 10
	slowFailureFactor = 2
	// If calls usually take longJob or more, no call counts as slow, because there are no quick events to protect.
	longJob = time.Minute
	// If every success has been slow for adaptTime, the slow duration becomes the usual one.
	adaptTime  = 5 * time.Minute
	loadWindow = 5 * time.Second
	// maxTypes bounds memory use. Beyond it, each new type replaces an arbitrary one, which has to be measured again.
	maxTypes = 1000
)

// Speeds measures a consumer's successful calls. The zero value is ready to use.
type Speeds struct {
	byType  map[string]*typeSpeed
	overall speed // judges the failures of a type that has never succeeded

	windowBegan time.Time
	worked      time.Duration // handler time of quick calls in the current window
	load        float64       // average number of handlers that they kept busy in the previous window
}

// speed is the usual duration of some calls.
type speed struct {
	usual     time.Duration // roughly the lower quartile of the quick successes; 0 before the first one
	lastQuick time.Time
}

// typeSpeed also knows which keys are quick, because a key is slow only in comparison with other keys. Each list has
// the hashes of up to Threshold keys, or one more for slowKeys.
type typeSpeed struct {
	speed
	quickCalls int      // since usual was last replaced
	quickKeys  []uint64 // keys without a slow call since their last quick one
	slowKeys   []uint64 // keys with a slow call that started after the last quick one had ended
}

// IsSlow reports whether a running or successful call is slow. It never is until its type has succeeded once.
func (all *Speeds) IsSlow(eventType string, took time.Duration) bool {
	s := all.byType[eventType]
	return s != nil && s.isSlow(took)
}

// IsSlowFailure reports whether a failed call is slow.
func (all *Speeds) IsSlowFailure(eventType string, took time.Duration) bool {
	usual := all.overall.usual
	if s := all.byType[eventType]; s != nil {
		usual = s.usual
	}
	return usual < longJob && took >= max(minSlow, slowFailureFactor*usual)
}

// Others says which events would gain if those like a slow call had to wait.
type Others struct {
	Keys  bool // other keys of the call's type are quick, or nothing is known about that type
	Types bool // events of other types have succeeded
}

// NoteSlow records a call that has become slow, and may still be running.
func (all *Speeds) NoteSlow(call *Call, now time.Time) Others {
	s := all.byType[call.Type]
	if s == nil {
		return Others{Keys: true, Types: len(all.byType) > 0}
	}
	key := hashKey(&call.Event)
	s.quickKeys = slices.DeleteFunc(s.quickKeys, func(quick uint64) bool { return quick == key })
	if !now.Add(-call.Took).Before(s.lastQuick) {
		s.slowKeys = addKey(s.slowKeys, key, Threshold+1)
	}
	return Others{Keys: len(s.quickKeys) > 0, Types: len(all.byType) > 1}
}

// NoteSuccess measures a call, and reports whether it was slow.
//
// If more keys have been slow in a row than are known to be quick, it is the type that takes long, and no key is to
// blame. The type then counts as having become slow only if it used to be quick for a while, and if there are other
// types or quick keys to protect. Otherwise this is its usual duration, as with exports of which the first happened to
// be empty.
func (all *Speeds) NoteSuccess(call *Call, now time.Time) (isSlow bool) {
	all.overall.measure(call.Took, now)
	s := all.findOrAdd(call.Type)
	if s.isSlow(call.Took) {
		others := all.NoteSlow(call, now)
		hasBecomeSlow := s.quickCalls >= Threshold && (others.Types || others.Keys && call.Key != "")
		if len(s.slowKeys) > len(s.quickKeys) && !hasBecomeSlow {
			*s = typeSpeed{}
		}
	}
	if !s.measure(call.Took, now) {
		return true
	}
	s.quickCalls++
	s.quickKeys = addKey(s.quickKeys, hashKey(&call.Event), Threshold)
	s.slowKeys = s.slowKeys[:0]
	all.worked += call.Took
	return false
}

func (all *Speeds) findOrAdd(eventType string) *typeSpeed {
	if s := all.byType[eventType]; s != nil {
		return s
	}
	if all.byType == nil {
		all.byType = make(map[string]*typeSpeed)
	}
	for other := range all.byType {
		if len(all.byType) < maxTypes {
			break
		}
		delete(all.byType, other)
	}
	s := new(typeSpeed)
	all.byType[strings.Clone(eventType)] = s // the string may be part of a large reply from the store
	return s
}

// MeasureLoad returns how many handlers quick calls have recently kept busy, on average. Call it regularly.
func (all *Speeds) MeasureLoad(now time.Time) float64 {
	if elapsed := now.Sub(all.windowBegan); elapsed >= loadWindow {
		all.load = all.worked.Seconds() / elapsed.Seconds()
		all.worked = 0
		all.windowBegan = now
	}
	return all.load
}

func (s *speed) isSlow(took time.Duration) bool {
	return s.usual > 0 && s.usual < longJob && took >= slowFactor*s.usual
}

// measure adjusts the usual duration to a success, unless that success was slow.
func (s *speed) measure(took time.Duration, now time.Time) (isQuick bool) {
	const steps = 32 // three steps down for each step up make the estimate settle at the lower quartile
	switch {
	case s.usual == 0, s.isSlow(took) && now.Sub(s.lastQuick) > adaptTime:
		s.usual = took
	case s.isSlow(took):
		return false
	case took > s.usual:
		s.usual = min(s.usual+s.usual/steps, took)
	default:
		s.usual = max(s.usual-3*s.usual/steps, took)
	}
	s.usual = max(s.usual, minSlow/slowFactor)
	s.lastQuick = now
	return true
}

var keySeed = maphash.MakeSeed()

// hashKey treats an event without a key as having a key of its own.
func hashKey(e *Event) uint64 {
	if e.Key == "" {
		return uint64(e.Sequence) //nolint:gosec // any number will do
	}
	return maphash.String(keySeed, e.Key)
}

// addKey adds a key to a set of limited size. Only the size matters, so a full set stays as it is.
func addKey(keys []uint64, key uint64, most int) []uint64 {
	if len(keys) == most || slices.Contains(keys, key) {
		return keys
	}
	return append(keys, key)
}
