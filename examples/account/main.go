// Account keeps bank accounts as events. An account is one key of a stream. People who change the same account at the same time cannot overdraw
// it.
//
//	go run ./account
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"sync"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/memstore"
)

var ErrInsufficient = errors.New("not enough money")

type Change struct{ Amount int }

type Accounts struct{ stream *rheo.Stream }

// load returns the balance of an account and the sequence of its last event.
func (a *Accounts) load(ctx context.Context, id string) (balance int, last int64, err error) {
	for event, err := range a.stream.Query(ctx, rheo.Filter{Keys: []string{id}}, nil) {
		if err != nil {
			return 0, 0, err
		}
		var change Change
		if err := json.Unmarshal(event.Payload, &change); err != nil {
			return 0, 0, err
		}
		balance += change.Amount
		last = event.Sequence
	}
	return balance, last, nil
}

// Change adds an amount to an account, or returns ErrInsufficient.
func (a *Accounts) Change(ctx context.Context, id string, amount int) error {
	for {
		balance, last, err := a.load(ctx, id)
		if err != nil {
			return err
		}
		if balance+amount < 0 {
			return ErrInsufficient
		}
		changed := rheo.Event{Type: "account.changed", Payload: rheo.JSON(Change{amount})}
		_, err = a.stream.AppendExpecting(ctx, id, last, changed)
		if !errors.Is(err, rheo.ErrConflict) { // otherwise somebody was faster
			return err
		}
	}
}

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	client := rheo.New(memstore.New(nil), nil)
	stream, err := client.EnsureStream(ctx, "accounts", &rheo.StreamConfig{IndexKeys: true})
	if err != nil {
		return err
	}
	accounts := &Accounts{stream}
	if err := accounts.Change(ctx, "alice", 100); err != nil {
		return err
	}
	var people sync.WaitGroup
	for range 15 {
		people.Go(func() {
			if err := accounts.Change(ctx, "alice", -10); err != nil {
				fmt.Println("no money:", err)
			}
		})
	}
	people.Wait()
	balance, _, err := accounts.load(ctx, "alice")
	fmt.Println("alice has", balance)
	return err
}
