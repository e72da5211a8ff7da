package circuits

import "testing"

func TestRetriesWaitWhileMostFirstAttemptsFail(t *testing.T) {
	first := Event{Key: "*", Type: "t", Attempt: 1, Time: start}
	retry := Event{Key: "*", Type: "t", Attempt: 2}
	other := Event{Key: "*", Type: "u", Attempt: 1, Time: start}
	ofKey := Event{Key: "a", Type: "t", Attempt: 1}
	proven := func() *player { return newPlayer().play(Threshold, first, fails).prove(first, 0) }
	failing := func() *player { return proven().play(5, first, fails) }
	ended := failing()
	ended.EndIncident()
	for name, test := range map[string]struct {
		calls *player
		want  State
	}{
		"a recovery":                {proven(), Closed},
		"failures after the proof":  {failing(), Open},
		"a few successes":           {failing().play(Threshold-1, first, succeeds), Open},
		"many successes":            {failing().play(Threshold, first, succeeds), Closed},
		"a successful retry":        {failing().play(1, retry, succeeds), Closed},
		"another type's successes":  {failing().play(10*Threshold, other, succeeds), Open},
		"the end of the incident":   {ended, Open},
		"one failing key":           {proven().play(Threshold, first, succeeds).play(100, ofKey, fails).play(1, first, succeeds), Closed},
		"another type that is down": {newPlayer().play(Threshold, other, fails).prove(first, 0).play(100, other, fails), Closed},
		"no proof":                  {newPlayer().play(Threshold-1, first, fails).prove(first, 0).play(Threshold-1, first, fails), Closed},
	} {
		p := test.calls
		if state, _ := p.FindObstacle(&retry, p.now); state != test.want {
			t.Errorf("%s: the state is %v, want %v", name, state, test.want)
		}
		if got := p.IsMostlyFailing(&retry, p.now); got != (test.want == Open) {
			t.Errorf("%s: IsMostlyFailing is %v", name, got)
		}
		if p.IsMostlyFailing(&retry, p.now.Add(longestOutage)) {
			t.Errorf("%s: last attempts are spared for too long", name)
		}
	}
}
