package circuits

import (
	"fmt"
	"testing"
	"time"
)

// timer reports successful calls to Speeds. Each call starts when the previous one has ended.
type timer struct {
	Speeds
	now   time.Time
	calls int64
}

func newTimer() *timer { return &timer{now: start} }

// play notes n successes, which take turns among the given number of keys, and reports whether the last one was slow.
func (s *timer) play(n int, eventType, keyPrefix string, keys int, took time.Duration) (isSlow bool) {
	for i := range n {
		s.calls++
		s.now = s.now.Add(took)
		call := Call{Event: Event{Type: eventType, Sequence: s.calls}, Took: took}
		if keys > 0 {
			call.Key = fmt.Sprint(keyPrefix, i%keys)
		}
		isSlow = s.NoteSuccess(&call, s.now)
	}
	return isSlow
}

func TestSlowThresholds(t *testing.T) {
	const never = 100 * time.Hour
	for usual, want := range map[time.Duration]struct{ call, failure time.Duration }{
		0:                {never, time.Second},
		time.Millisecond: {time.Second, time.Second},
		3 * time.Second:  {30 * time.Second, 6 * time.Second},
		time.Minute:      {never, never},
	} {
		s := newTimer()
		if usual > 0 {
			s.play(1, "t", "", 0, usual)
		}
		if s.IsSlow("t", want.call-1) || s.IsSlow("t", want.call) != (want.call != never) {
			t.Errorf("with usual calls of %v, a call should be slow from %v", usual, want.call)
		}
		for _, eventType := range []string{"t", "unknown"} {
			if s.IsSlowFailure(eventType, want.failure-1) || s.IsSlowFailure(eventType, want.failure) != (want.failure != never) {
				t.Errorf("with usual calls of %v, a failure of type %s should be slow from %v", usual, eventType, want.failure)
			}
		}
	}
}

func TestCallIsComparedWithItsOwnType(t *testing.T) {
	s := newTimer()
	s.play(100, "mail", "", 0, time.Millisecond)
	if s.IsSlow("export", time.Hour) || s.play(1, "export", "", 0, 20*time.Second) {
		t.Error("the first export is slow")
	}
	if s.IsSlowFailure("export", 30*time.Second) {
		t.Error("an export that fails after about its usual time is slow")
	}
	if !s.IsSlow("mail", time.Second) {
		t.Error("the export has changed what is slow for a mail")
	}
}

func TestWhenLongCallsBecomeUsual(t *testing.T) {
	const never = 0
	for name, test := range map[string]struct {
		quickCalls, quickKeys int
		hasOtherType          bool
		slowPrefix            string // the quick keys have the prefix "a"
		slowKeys              int
		after                 int // slow calls
	}{
		"one slow key among many":        {quickCalls: 50, quickKeys: 50, slowPrefix: "a", slowKeys: 1, after: never},
		"one slow and one quick key":     {quickCalls: 1, quickKeys: 1, slowPrefix: "b", slowKeys: 1, after: never},
		"the only key":                   {quickCalls: 50, quickKeys: 1, slowPrefix: "a", slowKeys: 1, after: 1},
		"all of a few keys":              {quickCalls: 50, quickKeys: 5, slowPrefix: "a", slowKeys: 5, after: 5},
		"most of a few keys":             {quickCalls: 50, quickKeys: 5, slowPrefix: "a", slowKeys: 3, after: never},
		"many keys beside quick ones":    {quickCalls: 50, quickKeys: 50, slowPrefix: "b", slowKeys: 50, after: never},
		"many keys after a few calls":    {quickCalls: 5, quickKeys: 5, slowPrefix: "b", slowKeys: 50, after: 6},
		"no keys":                        {quickCalls: 50, after: Threshold + 1},
		"a type that was quick once":     {quickCalls: 1, hasOtherType: true, after: 2},
		"a type that was quick for long": {quickCalls: 50, hasOtherType: true, after: never},
	} {
		s := newTimer()
		if test.hasOtherType {
			s.play(1, "other", "", 0, time.Millisecond)
		}
		s.play(test.quickCalls, "t", "a", test.quickKeys, time.Millisecond)
		after := never
		for n := 1; n <= 50 && after == never; n++ {
			call := Call{Event: Event{Type: "t", Sequence: int64(-n)}, Took: 2 * time.Second}
			if test.slowKeys > 0 {
				call.Key = fmt.Sprint(test.slowPrefix, (n-1)%test.slowKeys)
			}
			s.now = s.now.Add(call.Took)
			if !s.NoteSuccess(&call, s.now) {
				after = n
			}
		}
		if after != test.after {
			t.Errorf("%s: long calls are usual after %d of them, want %d", name, after, test.after)
		}
	}
}

func TestWhoGainsFromSlowCall(t *testing.T) {
	s := newTimer()
	expectOthers := func(eventType, key string, want Others) {
		t.Helper()
		if got := s.NoteSlow(&Call{Event: Event{Type: eventType, Key: key}, Took: time.Second}, s.now); got != want {
			t.Errorf("beside key %s of type %s: %+v, want %+v", key, eventType, got, want)
		}
	}
	s.play(1, "t", "a", 1, time.Millisecond)
	expectOthers("unknown", "a0", Others{Keys: true, Types: true})
	expectOthers("t", "b0", Others{Keys: true})
	expectOthers("t", "a0", Others{})
	s.play(1, "other", "b", 1, time.Millisecond)
	expectOthers("t", "a0", Others{Types: true})
}

// Slow calls that overlap with quick ones don't show that the whole type is slow, however many keys they have.
func TestSlowKeysBesideQuickCalls(t *testing.T) {
	s := newTimer()
	s.play(1, "t", "up", 1, time.Millisecond)
	for i := range 100 {
		call := Call{Event: Event{Type: "t", Key: fmt.Sprint(i)}, Took: time.Minute}
		if !s.NoteSuccess(&call, s.now) {
			t.Fatalf("call %d is not slow", i)
		}
	}
}

// Slow calls do not become usual by their number, but only if no quick ones are left.
func TestSpeedAdapts(t *testing.T) {
	const slow = 2 * time.Second
	s := newTimer()
	s.play(1, "t", "up", 1, time.Millisecond)
	if !s.play(int(adaptTime/slow), "t", "down", 1, slow) || s.IsSlow("t", minSlow/2) {
		t.Errorf("the usual time is %v", s.byType["t"].usual)
	}
	if s.play(1, "t", "down", 1, slow) {
		t.Errorf("without quick calls, the usual time is %v", s.byType["t"].usual)
	}
}

func TestSpeedsAreBounded(t *testing.T) {
	s := newTimer()
	for i := range 3 * maxTypes {
		s.play(1, fmt.Sprint(i), "", 0, time.Millisecond)
	}
	s.play(1000, "t", "up", 1000, time.Millisecond)
	if !s.play(100, "t", "down", 100, time.Second) {
		t.Error("a type that arrives after many others is not measured")
	}
	keys := len(s.byType["t"].quickKeys) + len(s.byType["t"].slowKeys)
	if len(s.byType) > maxTypes || keys > 2*Threshold+1 {
		t.Errorf("%d types are kept, and %d keys for one of them", len(s.byType), keys)
	}
}

func TestUsualTimeDoesNotOvershoot(t *testing.T) {
	var s speed
	for _, took := range []time.Duration{time.Second, 1010 * time.Millisecond, 990 * time.Millisecond} {
		s.measure(took, start)
		if s.usual != took {
			t.Errorf("after a call of %v, the usual time is %v", took, s.usual)
		}
	}
}

func TestUsualTimeIsLowerQuartile(t *testing.T) {
	for _, first := range []time.Duration{time.Second, 50 * time.Second} {
		var s speed
		s.measure(first, start)
		for i := range 1000 {
			s.measure(time.Duration(1+i*3%8)*time.Second, start.Add(time.Duration(i)*time.Hour))
		}
		if s.usual < 1700*time.Millisecond || s.usual > 3300*time.Millisecond {
			t.Errorf("calls of 1 to 8 seconds have a usual time of %v", s.usual)
		}
	}
}
