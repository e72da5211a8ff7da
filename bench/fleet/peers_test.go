package fleet

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/dbos-inc/dbos-transact-golang/dbos"
	"github.com/hibiken/asynq"
	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver/riversqlite"
	"github.com/riverqueue/river/rivermigrate"

	"github.com/rheo-go/rheo/internal/tests/testservers"
)

// peerPoll is for the peers that find new work by polling. Their default of a second would be most of their latency.
const peerPoll = 20 * time.Millisecond

// prepareDBOS uses a queue with a partition per key, each of which runs one workflow at a time.
func (g group) prepareDBOS(server *testservers.Cluster) system {
	const queue, workflow = "orders", "bill"
	const stopTimeout = 5 * time.Second
	url := server.Database(g)
	proxy := testservers.NewProxy(g, server.Address())
	open := func(url string) dbos.Context {
		executor, err := dbos.NewContext(context.WithoutCancel(g.Context()), dbos.Config{
			AppName: "fleet", ApplicationVersion: "1", ExecutorID: fmt.Sprint(rand.Uint64()),
			SystemDBPool: g.openPool(url, poolSize+handlers), Logger: g.logger,
		})
		g.check(err)
		return executor
	}
	writer := open(url)
	g.Cleanup(func() { g.check(dbos.Shutdown(writer, stopTimeout)) })
	_, err := dbos.RegisterQueue(writer, queue,
		dbos.WithWorkerConcurrency(handlers), dbos.WithPartitionConcurrency(1), dbos.WithQueueBasePollingInterval(peerPoll))
	g.check(err)

	publish := g.publishEach(func(o order) error {
		_, err := dbos.Enqueue[bool](writer, queue, workflow, o, dbos.WithEnqueueQueuePartitionKey(g.drawKey()))
		return err
	})
	bill := func(_ dbos.Context, o order) (bool, error) {
		g.handle(o.Number)
		return true, nil
	}
	connect := func() process {
		executor := open(proxy.URL(g, url))
		dbos.RegisterWorkflow(executor, bill, dbos.WithWorkflowName(workflow))
		return func(ctx context.Context) error {
			if err := dbos.Launch(executor); err != nil {
				return err
			}
			<-ctx.Done()
			return dbos.Shutdown(executor, stopTimeout)
		}
	}
	return system{proxy: proxy, publish: publish, connect: connect}
}

func (g group) prepareAsynq(address string) system {
	proxy := testservers.NewProxy(g, address)
	writer := asynq.NewClient(asynq.RedisClientOpt{Addr: address})
	g.closeLater(writer)
	publish := g.publishEach(func(o order) error {
		payload, err := json.Marshal(o)
		if err != nil {
			return err
		}
		_, err = writer.EnqueueContext(g.Context(), asynq.NewTask(o.Kind(), payload))
		return err
	})
	handler := asynq.HandlerFunc(func(_ context.Context, task *asynq.Task) error {
		var o order
		if err := json.Unmarshal(task.Payload(), &o); err != nil {
			return err
		}
		g.handle(o.Number)
		return nil
	})
	connect := func() process {
		config := asynq.Config{Concurrency: handlers, TaskCheckInterval: peerPoll, ShutdownTimeout: time.Second, LogLevel: asynq.WarnLevel}
		server := asynq.NewServer(asynq.RedisClientOpt{Addr: proxy.Address()}, config)
		return func(ctx context.Context) error {
			if err := server.Start(handler); err != nil {
				return err
			}
			<-ctx.Done()
			server.Shutdown()
			return nil
		}
	}
	return system{proxy: proxy, publish: publish, connect: connect}
}

func (g group) prepareRiverOnSQLite(path string) system {
	open := func() *riversqlite.Driver {
		db := g.openSQLitePool(path)
		db.SetMaxOpenConns(1) // as the driver's documentation advises
		return riversqlite.New(db)
	}
	driver := open()
	migrator, err := rivermigrate.New(driver, &rivermigrate.Config{Logger: g.logger})
	g.check(err)
	_, err = migrator.Migrate(g.Context(), rivermigrate.DirectionUp, nil)
	g.check(err)
	writer, err := river.NewClient(driver, &river.Config{Logger: g.logger, FetchCooldown: riverCooldown})
	g.check(err)

	publish := g.publishEach(func(o order) error {
		_, err := writer.Insert(g.Context(), o, nil)
		return err
	})
	workers := river.NewWorkers()
	river.AddWorker(workers, river.WorkFunc(func(_ context.Context, job *river.Job[order]) error {
		g.handle(job.Args.Number)
		return nil
	}))
	connect := func() process {
		client, err := river.NewClient(open(), &river.Config{
			Logger: g.logger, Workers: workers, FetchCooldown: riverCooldown, FetchPollInterval: peerPoll,
			Queues: map[string]river.QueueConfig{river.QueueDefault: {MaxWorkers: handlers}},
		})
		g.check(err)
		return newRiverProcess(client)
	}
	return system{proxy: noNetwork{}, publish: publish, connect: connect}
}

// publishEach returns a publisher that makes one call per order.
func (g group) publishEach(enqueue func(order) error) func(first, count int) {
	return func(first, count int) {
		for i := range count {
			g.check(enqueue(order{first + i, orderText}))
		}
	}
}
