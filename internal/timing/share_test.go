package timing

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestHangingReadsLeaveTimeForTheOthers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		ShareDeadline(ctx, 6, func(ctx context.Context, i int) {
			if ctx.Err() != nil {
				t.Errorf("read %d has no time left", i)
			}
			<-ctx.Done()
		})
	})
}
