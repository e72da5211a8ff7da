package incidents

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"time"

	"github.com/rheo-go/rheo/internal/wrapped"
	"github.com/rheo-go/rheo/store"
)

// processLoad is what a heartbeat says about a process's handlers for one group.
type processLoad struct {
	handlers    int
	busy        float64
	failedInRow int
	uptime      time.Duration
}

// reportLoads leases events of every key, as a prefetch would. Whether the backlog is claimable then depends only on
// the heartbeats.
func (v *viewCheck) reportLoads() {
	request := store.FetchRequest{
		Stream: v.group.Stream().Name(), Group: Group, Consumer: "worker", Max: 32, LeaseDuration: time.Hour,
		Turns: &store.Turns{New: 400, PerKey: 4},
	}
	for range 2 { // once for each partition
		_, _, err := v.store.Fetch(v.Context(), request)
		v.must(err)
	}
	saturated := processLoad{handlers: 5, busy: 4.5, uptime: time.Minute}
	for name, c := range map[string]struct {
		peer        processLoad
		isClaimable bool
	}{
		"saturated":    {saturated, true},
		"just busy":    {processLoad{handlers: 5, busy: 4, uptime: time.Minute}, true},
		"less busy":    {processLoad{handlers: 5, busy: 3.9, uptime: time.Minute}, false},
		"idle":         {processLoad{handlers: 5, uptime: time.Minute}, false},
		"just started": {processLoad{handlers: 5, uptime: time.Second}, true},
		"broken":       {processLoad{handlers: 5, busy: 0.1, failedInRow: 3, uptime: time.Minute}, true},
		"a receiver":   {processLoad{uptime: time.Minute}, true},
	} {
		v.saveHeartbeat(1, saturated)
		v.saveHeartbeat(2, c.peer)
		info := v.compare()
		if (info.Claimable > 300) != c.isClaimable {
			v.Errorf("%s: %d events are claimable if the second process is %s", info.Stream, info.Claimable, name)
		}
	}
}

// saveHeartbeat spells out the stored format, because the views depend on it.
func (v *viewCheck) saveHeartbeat(id int64, load processLoad) {
	sum := sha256.Sum256([]byte(v.group.Stream().Name() + "\x00" + Group))
	digest := base64.StdEncoding.EncodeToString(sum[:6])
	activity := ""
	if load.busy > 0 {
		activity = fmt.Sprintf(`%q:{"n":[0,0,0,0,%d],"d":[0,0,0,0,0,%.0f]}`, digest, load.failedInRow, load.busy*1e6)
	}
	const format = `{"name":"Prozeß","build":"\u0000","uptime":%d,"activity":{%s},` +
		`"groups":[{"concurrency":99,"digests":"AAAAAAAA"},{"concurrency":%d,"digests":"BBBBBBBB%s"}]}`
	record := fmt.Sprintf(format, load.uptime.Milliseconds(), activity, load.handlers, digest)
	keeper, ok := wrapped.As[store.HeartbeatKeeper](v.store)
	if !ok {
		v.Fatal("the store keeps no heartbeats")
	}
	v.must(keeper.SaveHeartbeat(v.Context(), id, record))
}
