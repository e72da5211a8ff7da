package programtest_test

import (
	"cmp"
	"context"
	"hash/crc32"
	"slices"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
)

// programs lists the programs of all files, each of which adds its own in an init function.
var programs []program

// program is a correct way to bill orders. It needs a name, and either handler or run.
type program struct {
	name string
	// on lists the databases on which the program is correct. Default: sqlDatabases.
	on []databaseKind
	// group has the group's settings, apart from its filter. If you set Revision, each deploy raises it.
	group rheo.GroupConfig
	// setUp prepares what the program's processes share. Optional.
	setUp func(s *shop)
	// place publishes an order. Default: Append.
	place func(ctx context.Context, p *process, o order) error
	// handler returns the handler for placed orders. It may change p.options.
	handler func(p *process) rheo.Handler
	// run consumes p.group until ctx is cancelled, for a program that needs more than a handler.
	run func(ctx context.Context, p *process) error
	// invoices says how often the program writes each order's invoice. Default: exactlyOnce.
	invoices guarantee
	// notices says how often the program publishes each order's notice. Default: never.
	notices guarantee
}

func (p program) String() string { return p.name }

// listTroubles returns the troubles that the program meets on one kind of database. Unless all cases are wanted, it
// runs without trouble and meets every second of the others, and its databases share these out. Where they start depends
// only on the program's name.
func (p program) listTroubles(kind databaseKind, wantsAll bool) (listed []trouble) {
	kinds := p.on
	if kinds == nil {
		kinds = sqlDatabases
	}
	if wantsAll && slices.Contains(kinds, kind) {
		return troubles
	}
	start := int(crc32.ChecksumIEEE([]byte(p.name)) % 1000)
	for i, trouble := range troubles {
		isSampled := trouble.name == "none" || (start/len(kinds)+i)%2 == 0
		if isSampled && kinds[(start+(i+1)/2)%len(kinds)] == kind {
			listed = append(listed, trouble)
		}
	}
	return listed
}

func only(kinds ...databaseKind) []databaseKind { return kinds }

type guarantee string

const (
	never       guarantee = "never"
	exactlyOnce guarantee = "exactly once"
	atLeastOnce guarantee = "at least once"
)

func (g guarantee) allows(count int) bool {
	switch g {
	case exactlyOnce:
		return count == 1
	case atLeastOnce:
		return count >= 1
	}
	return count == 0
}

// order is both the payload of an event and a row of the invoices table.
type order struct {
	ID       string `db:"order_id" gorm:"column:order_id" bun:"order_id"`
	Total    int
	Customer string `gorm:"-" bun:"-"`
}

var (
	placed = rheo.NewType[order]("order.placed")
	viewed = rheo.NewType[order]("cart.viewed") // one deploy adds its handler, and the next one retires it
)

const noticeType = "invoice.written"

// notice returns the event that announces an invoice. It has no ID, so Rheo can't hide a repeated append.
func notice(o order) rheo.Event { return rheo.Event{Type: noticeType, Key: o.ID} }

// failureReport returns an event for the audit trail, which the check ignores.
func failureReport(o order) rheo.Event { return rheo.Event{Type: "charge.failed", Key: o.ID} }

// process is one running instance of a program, with its own store and client.
type process struct {
	*shop
	name            string
	orders, notices *rheo.Stream
	group           *rheo.Group
	options         rheo.ConsumerOptions
	version         int
	// stop shuts the process down gracefully, and waits for it.
	stop func()
}

// route adds the handlers that the process's version has for other types.
func (p *process) route(handler rheo.Handler) []rheo.TypeHandler {
	handlers := []rheo.TypeHandler{placed.HandleWith(handler)}
	switch p.version {
	case 2:
		handlers = append(handlers, viewed.Handle(func(_ context.Context, _ *rheo.Delivery, cart order) error {
			p.views.Store(cart.ID, true)
			return nil
		}))
	case 3:
		handlers = append(handlers, retire(viewed.Names()...)...)
	}
	return handlers
}

// forEachOrder is like route, for programs that get their events in batches.
func (p *process) forEachOrder(ctx context.Context, batch []*rheo.Delivery, bill func(order) error) error {
	handler := rheo.Route(p.route(rheo.HandleJSON(func(_ context.Context, _ *rheo.Delivery, o order) error { return bill(o) }))...)
	for _, d := range batch {
		if err := handler(ctx, d); err != nil {
			return err
		}
	}
	return nil
}

// groupConfig returns the program's settings for the given version, which counts from 1.
func (p *process) groupConfig(version int) *rheo.GroupConfig {
	config := p.program.group
	config.Filter = rheo.FilterFor(p.route(func(context.Context, *rheo.Delivery) error { return nil })...)
	config.MinRetryDelay = cmp.Or(config.MinRetryDelay, 10*time.Millisecond)
	config.MaxRetryDelay = cmp.Or(config.MaxRetryDelay, time.Second)
	if config.Revision > 0 {
		config.Revision += version - 1
	}
	return &config
}

// consume runs the program until stop is called.
func (p *process) consume() {
	ctx, cancel := context.WithCancel(p.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		if err := p.run(ctx); err != nil {
			p.t.Errorf("the program ended with an error: %v", err)
		}
	})
	p.stop = func() {
		cancel()
		running.Wait()
	}
}

func (p *process) run(ctx context.Context) error {
	if p.program.run != nil {
		return p.program.run(ctx, p)
	}
	handler := rheo.Route(p.route(p.program.handler(p))...)
	return rheo.NewConsumer(p.group, handler, &p.options).Run(ctx)
}

func (p *process) place(ctx context.Context, o order) error {
	if p.program.place != nil {
		return p.program.place(ctx, p, o)
	}
	_, err := p.orders.Append(ctx, placed.New(o.Customer, o))
	return err
}
