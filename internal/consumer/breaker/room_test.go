package breaker

import "testing"

func TestCountRoom(t *testing.T) {
	t.Parallel()
	// Each case has 20 handlers, of which 18 may be slow.
	for _, test := range []struct {
		name string
		use  handlerUse
		want room
	}{
		{"idle handlers: slow events get the limit, failing ones half", handlerUse{}, room{18, 18, 10}},
		{"busy handlers are not spare", handlerUse{busy: 12}, room{8, 8, 4}},
		{"failing events leave the average healthy load and a tenth more", handlerUse{healthyLoad: 10}, room{18, 9, 9}},
		{"a part of a handler is rounded up", handlerUse{healthyLoad: 3}, room{18, 16, 10}},
		{"unless that part is negligible", handlerUse{healthyLoad: 2.8}, room{18, 17, 10}},
		{"running failing probes count against their half", handlerUse{busy: 7, slow: 7, probes: 7, failingProbes: 7}, room{11, 11, 3}},
		{"beside a healthy backlog, probes get a tenth", handlerUse{busy: 20, isHealthyWaiting: true}, room{2, 2, 2}},
		{"running probes count against that tenth", handlerUse{busy: 20, slow: 1, probes: 1, isHealthyWaiting: true}, room{1, 1, 1}},
		{"and beside handlers that are all busy", handlerUse{busy: 20}, room{2, 2, 2}},
		{"more probes than a tenth leave no room", handlerUse{busy: 20, slow: 5, probes: 5, isHealthyWaiting: true}, room{0, 0, 0}},
		{"that tenth rests after a failure", handlerUse{busy: 20, isHealthyWaiting: true, isResting: true}, room{0, 0, 0}},
		{"spare handlers do not rest", handlerUse{isResting: true}, room{18, 18, 10}},
		{"nothing starts above the limit", handlerUse{busy: 19, slow: 19}, room{0, 0, 0}},
		{"during a recovery, only the limit applies", handlerUse{busy: 20, slow: 3, isHealthyWaiting: true, isRecovering: true}, room{15, 15, 15}},
	} {
		test.use.Capacity = Capacity{Handlers: 20, ForSlow: 18, ForFailing: 18}
		expect(t, test.name, countRoom(test.use), test.want)
	}

	single := handlerUse{Capacity: Capacity{1, 1, 1}, busy: 1, isHealthyWaiting: true}
	expect(t, "a single handler", countRoom(single), room{1, 1, 1})

	pair := handlerUse{Capacity: Capacity{Handlers: 2, ForSlow: 2, ForFailing: 1}, busy: 1, slow: 1, probes: 1}
	expect(t, "the last of two handlers, before a fetch", countRoom(pair), room{})
	pair.isCaughtUp = true
	expect(t, "the last of two handlers, if nothing else is waiting", countRoom(pair), room{afterSuccess: 1})
}
