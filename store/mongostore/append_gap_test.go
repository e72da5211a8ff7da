package mongostore

import (
	"testing"
	"time"
)

func TestGapAtTheBeginningOfEachSecond(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct{ inSecond, roundTrip, want time.Duration }{
		{0, 0, 64 * ms},
		{100 * ms, 20 * ms, 44 * ms},
		{150 * ms, 20 * ms, 0},
		{100 * ms, time.Minute, 400 * ms},
	} {
		if got := untilGapEnds(time.Unix(1000, 0).Add(c.inSecond), c.roundTrip); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
