package redisstore

import (
	"context"
	"strconv"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/storekit"
)

var pauseGroupScript = loadScript("pause_group")

// PauseGroup implements [rheo.Store]. Each partition gets the pause, because a fetch reads only the keys of its partition.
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

// addPause adds the pause of a partition to the description of its group. Fields are the last three of the reply of describe_group.lua.
func addPause(info *rheo.GroupInfo, fields []any) {
	reason, _ := fields[0].(string)
	text, _ := fields[1].(string)
	now, _ := fields[2].(int64)
	until, _ := strconv.ParseInt(text, 10, 64)
	storekit.Pause{Reason: reason, Until: until}.AddTo(info, time.UnixMilli(now))
}
