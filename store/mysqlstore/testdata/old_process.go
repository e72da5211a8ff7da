// This program is the process of release 4bdfb174 in TestOldProcessOutlivesTheMigration, which compiles it inside that
// release. It consumes the group "billing", and blocks in its first transactions until the test writes a line. It
// then also creates and consumes the group "late", and stops at the end of its input.
package main

import (
	"bufio"
	"context"
	"database/sql"
	"fmt"
	"log"
	"os"
	"sync"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/mysqlstore"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	ctx, stop := context.WithCancel(context.Background())
	db := must(sql.Open("mysql", os.Args[1]))
	s := mysqlstore.New(db, nil)
	must(0, s.EnsureSchema(ctx))
	orders := must(rheo.New(s, nil).EnsureStream(ctx, "orders", &rheo.StreamConfig{Partitions: 2}))
	must(orders.Append(ctx, listOrders(0, 500)...))

	isBusy := make(chan struct{})
	noteBusy := sync.OnceFunc(func() { close(isBusy) })
	isMigrated := make(chan struct{})
	bill := func(ctx context.Context, tx *sql.Tx, d *rheo.Delivery, n int) error {
		noteBusy()
		<-isMigrated
		_, err := tx.ExecContext(ctx, "INSERT INTO effects (of_group, of_key, n, by_old) VALUES (?, ?, ?, TRUE)", d.Group, d.Key, n)
		return err
	}
	var consumers sync.WaitGroup
	consume := func(name string) {
		group := must(orders.EnsureGroup(ctx, name, &rheo.GroupConfig{Ordering: rheo.OrderingKey}))
		handler := rheo.HandleJSON(rheo.InTx(rheo.NewTransactor(db, db.BeginTx, nil), bill))
		consumers.Go(func() { must(0, rheo.NewConsumer(group, handler, nil).Run(ctx)) })
	}
	consume("billing")
	<-isBusy
	must(s.Switch(ctx, mysqlstore.Ledgers))
	fmt.Println("busy")

	input := bufio.NewScanner(os.Stdin)
	input.Scan()
	close(isMigrated)
	consume("late")
	must(orders.Append(ctx, listOrders(500, 1500)...))
	fmt.Println("appended")
	input.Scan()
	stop()
	consumers.Wait()
}

func listOrders(from, to int) (events []rheo.Event) {
	for n := from; n < to; n++ {
		events = append(events, rheo.Event{Key: fmt.Sprint("customer-", n%100), Payload: rheo.JSON(n)})
	}
	return events
}
