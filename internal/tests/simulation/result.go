package simulation

import (
	"slices"
	"time"

	"github.com/rheo-go/rheo"
)

// Result describes how a service coped with an incident.
type Result struct {
	// Healthy is the number of healthy events that were appended during a trouble. P50 and P99 are percentiles of their
	// latency, from the append to the start of the successful call.
	Healthy  int
	P50, P99 time.Duration
	// Recovery is the time from the end of the last trouble until every earlier event's successful call had started.
	Recovery    time.Duration
	FailedCalls int
	// NotDone is the number of events that were never handled successfully.
	NotDone int
}

func (s *service) measureResult() Result {
	in := s.incident
	result := Result{FailedCalls: s.failedCalls}
	var end time.Duration
	for _, trouble := range in.Troubles {
		end = max(end, trouble.Until)
	}
	for _, e := range s.events {
		if !e.IsDone {
			result.NotDone++
			e.Began = in.Duration + patience
		}
		if e.Appended < end {
			result.Recovery = max(result.Recovery, e.Began-end)
		}
	}

	var waits []time.Duration
	for _, index := range in.ListHealthy() {
		e := s.events[index]
		waits = append(waits, e.Began-e.Appended)
	}
	slices.Sort(waits)
	result.Healthy = len(waits)
	if len(waits) > 0 {
		result.P50 = waits[len(waits)/2]
		result.P99 = waits[len(waits)*99/100]
	}
	return result
}

// ListHealthy returns the indexes of the healthy events that are appended during a trouble. It assumes that each
// event's first call runs in the last process, so that the list doesn't depend on what the consumers do.
func (in *Incident) ListHealthy() []int {
	isOrdered := in.Config.Ordering == rheo.OrderingKey && in.Traffic.Keys > 0
	isBlocked := make(map[int]bool) // by key
	var healthy []int
	for i, e := range in.listEvents() {
		isInTrouble := false
		isHit := false
		for _, trouble := range in.Troubles {
			isInTrouble = isInTrouble || trouble.lastsAt(e.Appended)
			isHit = isHit || in.isInScope(trouble, e, in.Processes-1)
		}
		if isHit && isOrdered {
			isBlocked[e.Key] = true
		}
		if isInTrouble && !isHit && !isBlocked[e.Key] {
			healthy = append(healthy, i)
		}
	}
	return healthy
}
