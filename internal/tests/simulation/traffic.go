package simulation

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"
	"time"
)

// Traffic describes a service's events, which arrive at random times.
type Traffic struct {
	PerSecond float64
	Interval  time.Duration // the producer appends in batches this often; 0 for immediately
	Keys      int           // 0 for events without a key
	Types     int
	// LargeKey gets LargeShare of the events on top of its even share.
	LargeKey   int
	LargeShare float64
}

// Burst is a number of events with one key that are appended at once, on top of the traffic.
type Burst struct {
	At          time.Duration
	Key, Events int
}

// TenantImport is a number of events that one tenant appends at once, each with a key of its own.
type TenantImport struct {
	At     time.Duration
	Events int
	IsDown bool // a trouble with the scope Tenants affects the events
}

// Event describes an event and its handler calls.
type Event struct {
	Key, Type int
	Appended  time.Duration
	Calls     int           // calls started so far
	IsDone    bool          // a call has succeeded
	Began     time.Duration // start of the successful call

	process       int // the process that made the successful call
	partition     int // only in a Workload
	isRejected    bool
	isTenantDown  bool
	payload       float64 // uniform in [0, 1)
	callTime      time.Duration
	waitEnds      time.Duration // end of the Operation.FirstWait delay
	progressUntil time.Duration // its running call counts as progress until then
}

func drawTraffic(random *rand.Rand) Traffic {
	traffic := Traffic{
		PerSecond:  math.Round(10*drawFloat(random, 0.3, 12)) / 10,
		Interval:   drawOne(random, 0, time.Second, time.Second, 10*time.Second, time.Minute),
		Keys:       drawOne(random, 0, 5, 30, 200, 1000, 1000, 100_000),
		Types:      drawOne(random, 1, 2, 5, 20),
		LargeShare: drawOne(random, 0, 0, 0.1, 0.4),
	}
	traffic.LargeKey = drawOne(random, 0, max(traffic.Keys-1, 0)) // troubles affect the lowest keys
	return traffic
}

// largestShare returns the busiest key's share of the events.
func (t Traffic) largestShare() float64 { return t.LargeShare + (1-t.LargeShare)/float64(t.Keys) }

// listEvents returns the incident's events in append order. It is deterministic.
func (in *Incident) listEvents() []*Event {
	random := rand.New(rand.NewPCG(in.Seed, 1))
	traffic := in.Traffic
	var events []*Event
	for _, e := range in.jobs {
		events = append(events, &e)
	}
	for at := time.Duration(0); at < in.Duration && in.jobs == nil; {
		e := &Event{
			Key:      random.IntN(max(traffic.Keys, 1)),
			Type:     random.IntN(traffic.Types),
			Appended: at.Truncate(traffic.Interval),
			payload:  random.Float64(),
			callTime: toDuration(in.CallTime.Seconds() * math.Exp(in.Spread*random.NormFloat64())),
		}
		if random.Float64() < traffic.LargeShare {
			e.Key = traffic.LargeKey
		}
		events = append(events, e)
		if len(events) > in.Import {
			at += toDuration(random.ExpFloat64() / traffic.PerSecond)
		}
	}
	for _, burst := range in.Bursts {
		for range burst.Events {
			events = append(events, &Event{Key: burst.Key, Appended: burst.At, callTime: in.CallTime})
		}
	}
	key := traffic.Keys
	for _, tenant := range in.Tenants {
		for range tenant.Events {
			events = append(events, &Event{Key: key, Appended: tenant.At, callTime: in.CallTime, isTenantDown: tenant.IsDown})
			key++
		}
	}
	slices.SortStableFunc(events, func(a, b *Event) int { return cmp.Compare(a.Appended, b.Appended) })
	return events
}
