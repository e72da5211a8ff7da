package diagnosis

import (
	"fmt"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/reasons"
	"github.com/rheo-go/rheo/internal/wording"
)

// In a group that is ordered by partition, an event that waits for its key stops the whole partition. Those events
// wait on purpose and raise no alarm, but the report must say that the other keys are waiting too.

const partitionsWait = "This group handles each partition in order, so a key's waiting event also holds up the other keys in its partition."

// describeOtherKeys returns "" unless a limit on a key can delay other keys.
func (d *diagnosis) describeOtherKeys(limits []rheo.Limit) string {
	if d.g.Config.Ordering != rheo.OrderingPartition || !slices.ContainsFunc(limits, func(l rheo.Limit) bool { return l.Key != "" }) {
		return ""
	}
	return partitionsWait
}

// findStoppedPartitions returns the partitions whose next event is known to be waiting for one of the limits.
func (d *diagnosis) findStoppedPartitions(limits []rheo.Limit) (partitions []int) {
	if d.g.Config.Ordering != rheo.OrderingPartition {
		return nil
	}
	for i := range d.Pending {
		e := &d.Pending[i]
		isNext := e.Consumer == "" && (i == 0 || d.Pending[i-1].Partition != e.Partition)
		if isNext && e.Key != "" && slices.ContainsFunc(limits, func(l rheo.Limit) bool { return l.Key == e.Key }) {
			partitions = append(partitions, e.Partition)
		}
	}
	return partitions
}

// chooseLimit returns the limit that a finding explains and offers to end. That is the group-wide limit, or else one
// that stops a partition, or else the longest.
func (d *diagnosis) chooseLimit(limits []rheo.Limit) *rheo.Limit {
	i := slices.IndexFunc(limits, func(l rheo.Limit) bool { return l.Key == "" || len(d.findStoppedPartitions([]rheo.Limit{l})) > 0 })
	return &limits[max(i, 0)]
}

func (d *diagnosis) namePartitions(partitions []int) string {
	switch {
	case len(partitions) == 1:
		return fmt.Sprint("partition ", partitions[0])
	case d.MorePending || d.MoreLimits:
		return "at least " + wording.Count(len(partitions), "partition")
	}
	return wording.Count(len(partitions), "partition")
}

func (d *diagnosis) summarizeLimits(limits []rheo.Limit) string {
	summary := reasons.DescribeLimits(limits, &d.g.Config)
	stopped := d.findStoppedPartitions(limits)
	if len(stopped) == 0 {
		return summary
	}
	return summary + ", which stops " + d.namePartitions(stopped)
}

// describeStoppedPartitions returns the verdict's text if a key has stopped a partition or may have, or else "".
func (d *diagnosis) describeStoppedPartitions() string {
	limits := slices.Concat(d.selectLimits(rheo.LimitPause), d.selectLimits(rheo.LimitThrottle))
	stopped := d.findStoppedPartitions(limits)
	if len(stopped) > 0 {
		return "All keys in " + d.namePartitions(stopped) + " are waiting behind a paused or throttled key."
	}
	isUnsure := d.Pending == nil || d.MorePending || d.MoreLimits
	if isUnsure && d.g.Retrying > 0 && d.describeOtherKeys(limits) != "" {
		return "Other keys may be waiting behind a paused or throttled key."
	}
	return ""
}
