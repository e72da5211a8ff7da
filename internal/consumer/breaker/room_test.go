package breaker

import "testing"

func TestCountRoom(t *testing.T) {
	t.Parallel()
	// Each case has 20 handlers, of which 18 may be slow.
	for _, test := range []struct {
		name         string
		use          handlerUse
		all, failing int
	}{
		{"idle handlers: slow events get the limit, failing ones half", handlerUse{}, 18, 10},
		{"busy handlers are not spare", handlerUse{busy: 12}, 8, 4},
		{"healthy events keep their average load and a tenth more", handlerUse{healthyLoad: 10}, 9, 9},
		{"a part of a handler is rounded up", handlerUse{healthyLoad: 3}, 16, 10},
		{"unless that part is negligible", handlerUse{healthyLoad: 2.8}, 17, 10},
		{"running failing probes count against their half", handlerUse{busy: 7, slow: 7, probes: 7, failingProbes: 7}, 11, 3},
		{"beside a healthy backlog, probes get a tenth", handlerUse{busy: 20, isHealthyWaiting: true}, 2, 2},
		{"running probes count against that tenth", handlerUse{busy: 20, slow: 1, probes: 1, isHealthyWaiting: true}, 1, 1},
		{"and beside handlers that are all busy", handlerUse{busy: 20}, 2, 2},
		{"more probes than a tenth leave no room", handlerUse{busy: 20, slow: 5, probes: 5, isHealthyWaiting: true}, 0, 0},
		{"that tenth rests after a failure", handlerUse{busy: 20, isHealthyWaiting: true, isResting: true}, 0, 0},
		{"spare handlers do not rest", handlerUse{isResting: true}, 18, 10},
		{"nothing starts above the limit", handlerUse{busy: 19, slow: 19}, 0, 0},
		{"during a recovery, only the limit applies", handlerUse{busy: 20, slow: 3, isHealthyWaiting: true, isRecovering: true}, 15, 15},
	} {
		test.use.handlers = 20
		test.use.slowLimit = 18
		all, failing := countRoom(test.use)
		if all != test.all || failing != test.failing {
			t.Errorf("%s: room for %d probes and %d failing ones, want %d and %d", test.name, all, failing, test.all, test.failing)
		}
	}

	all, failing := countRoom(handlerUse{handlers: 1, slowLimit: 1, busy: 1, isHealthyWaiting: true})
	if all != 1 || failing != 1 {
		t.Errorf("a single handler has room for %d probes and %d failing ones, want 1 and 1", all, failing)
	}
}
