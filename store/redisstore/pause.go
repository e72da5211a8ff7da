package redisstore

import (
	"context"
	"time"

	"github.com/rheo-go/rheo/store/storekit"
)

// A pause is stored in two fields of the group's hash, which every fetch reads anyway. describe.go reports it.

var pauseGroupScript = loadScript("pause_group")

// PauseGroup implements [rheo.Store]. It writes the pause to every partition, because a fetch reads only its own
// partition's keys.
func (rs *redisStore) PauseGroup(ctx context.Context, stream, name, reason string, until time.Time) error {
	g, err := rs.reloadGroup(ctx, stream, name, "")
	if err != nil {
		return err
	}
	pause := storekit.NewPause(reason, until)
	calls := make([]*call, len(g.keys))
	for p := range calls {
		calls[p] = newCall(pauseGroupScript, []string{g.keys[p].state}, pause.Reason, formatInt(pause.Until))
	}
	if n, err := rs.runCalls(ctx, mayChange, calls...); err != nil {
		return errorAfter(n, rs.explainLoss(ctx, g.stream, g.name, err))
	}
	rs.hubs.Stream(stream).Wake()
	return nil
}
