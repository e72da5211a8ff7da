// Mailer is the first program of docs/guides/background-jobs.md. It inserts a job, and runs jobs until you press Ctrl-C:
//
//	go run ./mailer
//
// It uses SQLite and needs no server.
package main

import (
	"context"
	"database/sql"
	"log"
	"os"
	"os/signal"
	"syscall"

	_ "modernc.org/sqlite"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

type Message struct{ To string }

var Welcome = rheo.NewType[Message]("welcome")

func sendWelcome(ctx context.Context, d *rheo.Delivery, message Message) error {
	log.Println("welcome,", d.Key)
	jobs.SetResult(ctx, "sent to "+message.To)
	return nil
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	db, err := sql.Open("sqlite", "file:mailer.db?_txlock=immediate"+
		"&_pragma=busy_timeout(5000)&_pragma=journal_mode(WAL)&_pragma=synchronous(FULL)")
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	store := sqlitestore.New(db, nil)
	defer store.Close()
	if err := store.EnsureSchema(ctx); err != nil {
		log.Fatal(err)
	}
	client := rheo.New(store, nil)
	txs := sqlitestore.NewTransactor(db)

	mail, err := jobs.Open(ctx, client, txs, "mail", nil)
	if err != nil {
		log.Fatal(err)
	}
	job := Welcome.New("alice", Message{To: "alice@example.org"})
	if _, _, err := mail.Insert(ctx, job, 0); err != nil {
		log.Fatal(err)
	}
	handler := rheo.Route(Welcome.Handle(sendWelcome))
	if err := mail.Run(ctx, handler, nil); err != nil {
		log.Fatal(err)
	}
}
