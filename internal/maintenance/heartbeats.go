package maintenance

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/consumer"
	"github.com/rheo-go/rheo/internal/heartbeat"
	"github.com/rheo-go/rheo/store"
)

// sendHeartbeats saves the heartbeat, from which tools list processes, every 15 seconds and whenever a consumer starts.
// Once a minute it also calls KeepAlive for all groups, because retention relies on it. In between, it calls KeepAlive
// only for new groups, so that starting 2,000 consumers does not write every group many times.
//
// It also saves early when a run becomes busy, at most once per run and interval, because peers then stop leaving bad
// payloads to that run.
func sendHeartbeats(ctx context.Context, c *Config, joined <-chan struct{}) {
	saves := FailureLog{Logger: c.Logger, Message: "cannot save the heartbeat, so tools may not list this process; trying again every 15s"}
	calls := FailureLog{Logger: c.Logger, Message: "cannot tell the store that consumers are running; trying again every minute"}
	tick := time.NewTicker(heartbeat.Interval)
	defer tick.Stop()
	second := time.NewTicker(time.Second)
	defer second.Stop()
	wasBusy := make(map[*consumer.Run]bool)
	var ticks time.Duration
	isKeptAlive := make(map[store.GroupName]bool)
	for {
		save := c.Heartbeats.Save
		select {
		case <-ctx.Done():
			return
		case <-joined:
			save = c.Heartbeats.SaveChanges
		case <-second.C:
			known := len(wasBusy)
			for _, r := range c.Client.ListRuns() {
				if r.IsBusy() {
					wasBusy[r] = true
				}
			}
			if len(wasBusy) == known {
				continue
			}
			save = c.Heartbeats.SaveChanges
		case <-tick.C:
			clear(wasBusy)
			ticks += heartbeat.Interval
			if ticks%heartbeat.KeepAliveInterval == 0 {
				clear(isKeptAlive)
			}
		}
		groups := slices.DeleteFunc(GroupsOf(c.Client.ListRuns()), func(g store.GroupName) bool { return isKeptAlive[g] })
		maps.Copy(isKeptAlive, setOf(groups))
		_ = c.callStore(ctx, &saves, save)
		if len(groups) > 0 {
			_ = c.callStore(ctx, &calls, func(ctx context.Context) error { return c.Store.KeepAlive(ctx, groups) })
		}
	}
}
