package rheo

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/rheo-go/rheo/internal/changes"
	"github.com/rheo-go/rheo/internal/consumer"
	"github.com/rheo-go/rheo/internal/consumer/breaker/circuits"
	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/internal/consumer/selective"
	"github.com/rheo-go/rheo/internal/heartbeat"
	"github.com/rheo-go/rheo/internal/storehook"
	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/store"
)

// Package internal/consumer cannot import this package, so this file translates between their types.

// consumedGroup implements [consumer.Group].
type consumedGroup struct {
	*Group
	partitions []int // from ConsumerOptions; empty means all partitions
	settings   *runSettings
	inboxNote  *sync.Once
}

func (g *Group) newRunConfig(h *consumer.Health, partitions []int) *consumer.Config {
	c := g.stream.client
	group := consumedGroup{Group: g, partitions: partitions, settings: new(runSettings), inboxNote: new(sync.Once)}
	config := &consumer.Config{Client: c.consumers, Group: group, Name: g.storeName(), Health: h, Records: g.newLimitRecords(anyGroupID)}
	config.IsPolled = c.store.canFindDue()
	if c.store.canFinishTx() {
		config.Finisher = c.store
	}
	return config
}

func groupOf(r *consumer.Run) *Group      { return r.Group.(consumedGroup).Group }
func deliveryOf(l *lease.Lease) *Delivery { return l.Delivery.(*Delivery) }

func (g consumedGroup) Describe(ctx context.Context) (consumer.GroupInfo, error) {
	info, err := g.readInfo(ctx)
	c := &info.Config
	if err == nil {
		g.settings.isStrict.Store(c.StrictOrder)
	}
	where, filterErr := c.Filter.parse()
	described := consumer.GroupInfo{
		ID: info.ID, Paused: info.Paused, HasLimits: info.HasLimits, Unfinished: info.Unfinished, InFlight: info.InFlight, Retrying: info.Retrying,
		Behind: info.Behind, PutOff: info.PutOff, DeadLetters: info.DeadLetters,
		Config: consumer.GroupConfig{
			Ordering: string(c.Ordering), MaxPerKey: c.MaxPerKey, MaxAttempts: c.MaxAttempts, Rate: store.Rate(c.Rate),
			RatePerKey: store.Rate(c.RatePerKey), MinRetryDelay: c.MinRetryDelay, MaxRetryDelay: c.MaxRetryDelay,
			Filter:        consumer.StoredFilter{Where: where, Err: filterErr, IsOfProgram: info.FilterSetBy == changes.Program},
			MaxConcurrent: c.MaxConcurrent, StrictOrder: c.StrictOrder,
		},
	}
	filters := changes.ListFilters(&info.History)
	if len(filters) > 0 {
		described.Config.Filter.ChangedAt = filters[len(filters)-1].Time
		described.Config.Filter.Dispute = g.findDispute(&info, filters)
	}
	for i := range info.Partitions {
		p := &info.Partitions[i]
		described.Partitions = append(described.Partitions, consumer.PartitionInfo{
			Partition: p.Partition, Frontier: p.Frontier, Last: p.Last, Blocked: p.Blocked,
			Open: p.InFlight + p.Retrying, Cursor: p.Cursor(),
		})
	}
	return described, err
}

func (g consumedGroup) Fetch(ctx context.Context, r store.FetchRequest) ([]lease.Lease, store.FetchReport, error) {
	deliveries, report, err := g.stream.client.store.Fetch(ctx, r)
	if err != nil {
		return nil, report, err
	}
	leases := make([]lease.Lease, len(deliveries))
	for i, d := range deliveries {
		leases[i] = lease.Lease{
			Delivery: d, Token: d.Lease, Key: d.Key, StoredText: d.LastError, Size: sizeOf(&d.Event),
			Event: observe.Event{
				ID: d.ID, Type: d.Type, Partition: d.Partition, Sequence: d.Sequence, Timestamp: d.Timestamp, Metadata: d.Metadata, Attempt: d.Attempt,
			},
		}
		d.held = &leases[i]
		d.LastError, d.Progress = lease.SplitProgress(d.LastError)
	}
	return leases, report, nil
}

func (g consumedGroup) FindForeign(batches [][]*lease.Lease) (foreign []*lease.Lease) {
	own := g.listOwnFilters()
	if len(own) == 0 {
		return nil
	}
	for _, batch := range batches {
		for _, l := range batch {
			if !slices.ContainsFunc(own, func(where []store.Predicate) bool { return g.Selects(where, l) }) {
				foreign = append(foreign, l)
			}
		}
	}
	return foreign
}

func (consumedGroup) Selects(where []store.Predicate, l *lease.Lease) bool {
	return meetsAll(where, &deliveryOf(l).Event)
}

func (g consumedGroup) FindFinished(ctx context.Context, leases []*lease.Lease) []bool {
	if g.settings.companion == nil {
		return nil
	}
	deliveries := make([]*Delivery, len(leases))
	for i, l := range leases {
		deliveries[i] = deliveryOf(l)
	}
	return g.settings.companion.SkipFinished(ctx, deliveries)
}

func (g consumedGroup) Refuse(ctx context.Context, l *lease.Lease) error {
	if g.settings.companion == nil {
		return leaveToPeers(ctx, g.refuseDelivery(ctx, deliveryOf(l)), l)
	}
	return g.settings.companion.Handle(ctx, deliveryOf(l), asJobWork(g.refuseDelivery))
}

func (g consumedGroup) refuseDelivery(_ context.Context, d *Delivery) error {
	refusal := heartbeat.Refusal{Type: d.Type, IsTypeKnown: g.asksForType(&d.Event)}
	return refuse(d, refusal, errUnwanted)
}

func (g consumedGroup) SaveHolds(ctx context.Context, named []circuits.Hold, more int, keepFor time.Duration) error {
	described := g.describeHolds(named)
	if more > 0 {
		described[len(described)-1].More = more
	}
	c := g.stream.client
	return c.store.SaveHolds(ctx, g.stream.name, g.name, c.process, described, keepFor)
}

func (g consumedGroup) CountPeers(ctx context.Context) int {
	peers, _ := g.stream.client.heartbeats.ListPeers(ctx, g.storeName()) // on an error, assume that there are no peers
	return len(peers)
}

func (g consumedGroup) Watch() (notifications <-chan struct{}, stop func()) {
	return g.stream.client.store.NotifyGroup(g.stream.name, g.name)
}

func (g consumedGroup) WatchStream() (notifications <-chan struct{}, stop func()) {
	return g.stream.client.store.Notify(g.stream.name)
}

func (g consumedGroup) ReadEnds(ctx context.Context) ([]int64, error) {
	info, err := g.stream.readInfo(ctx, g.stream.client.store)
	return slices.Clone(info.Last), err
}

// ReadPage omits the payloads, because most filters ignore them. The page is read again with payloads only if a filter
// has a condition on the payload and some event meets all of its other conditions.
func (g consumedGroup) ReadPage(ctx context.Context, partition int, after int64, limit int) (selective.Page, error) {
	ctx = store.AllowShortPage(ctx)
	request := store.ReadRequest{Stream: g.stream.name, Partition: partition, After: after, Limit: limit}
	events, err := g.stream.client.store.Read(storehook.AllowOmittedPayloads(ctx), request)
	events, isFull := cutPage(events, limit)
	page := selective.Page{Last: after, IsFull: isFull}
	if len(events) > 0 {
		page.Last = events[len(events)-1].Sequence
	}
	readPayloads := sync.OnceValues(func() ([]Event, error) {
		request.Limit = len(events)
		return g.stream.client.store.Read(ctx, request)
	})
	page.Matches = func(filter []store.Predicate) bool {
		if !slices.ContainsFunc(filter, isOnPayload) {
			return selectsAny(filter, events)
		}
		if !selectsAny(slices.DeleteFunc(slices.Clone(filter), isOnPayload), events) {
			return false
		}
		whole, err := readPayloads()
		return err != nil || len(whole) < len(events) || selectsAny(filter, whole)
	}
	return page, err
}

func (g consumedGroup) NoteSettled(leases []*lease.Lease) {
	g.noteInbox(leases)
	g.stream.client.watches.noteSettled(g.Group, leases...)
}

func (g consumedGroup) HasWaiters() bool { return g.stream.client.watches.hasWaiters(g.Group) }

func (c *Consumer) adaptHandlers() consumer.Handlers {
	if companion := c.jobs.Companion; companion != nil {
		work := asJobWork(c.handler)
		one := func(ctx context.Context, l *lease.Lease) error {
			if limit, ok := c.higherAttempts.Load(l.Event.Type); ok {
				l.SetPolicyAttempts(limit.(int))
			}
			return companion.Handle(ctx, deliveryOf(l), work)
		}
		return consumer.Handlers{One: one}
	}
	if c.batchHandler == nil {
		one := func(ctx context.Context, l *lease.Lease) error {
			return leaveToPeers(ctx, c.handler(ctx, deliveryOf(l)), l)
		}
		return consumer.Handlers{One: one}
	}
	batch := func(ctx context.Context, leases []*lease.Lease) error {
		deliveries := make([]*Delivery, len(leases))
		for i, l := range leases {
			deliveries[i] = deliveryOf(l)
		}
		return leaveBatchToPeers(ctx, leases, c.batchHandler(ctx, deliveries))
	}
	return consumer.Handlers{Batch: batch, SplitErrors: splitErrors, HasBatchSize: c.options.BatchSize != 0}
}
