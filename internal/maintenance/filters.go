package maintenance

import (
	"cmp"
	"context"
	"time"
)

// updateFilters lets the filters of groups without a revision follow the running processes. The interval is also the
// time that a starting process has to save its first heartbeat before its types are removed.
func updateFilters(ctx context.Context, c *Config) {
	failures := FailureLog{Logger: c.Logger, Message: "cannot adjust a group's filter to its running processes; trying again every 5s"}
	tick := time.NewTicker(5 * time.Second)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		_ = c.callStore(ctx, &failures, func(ctx context.Context) (err error) {
			for _, group := range GroupsOf(c.Client.ListRuns()) {
				err = cmp.Or(c.Client.UpdateFilter(ctx, group), err)
			}
			return err
		})
	}
}
