package main

import (
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
	"github.com/rheo-go/rheo/rheotest"
	"github.com/rheo-go/rheo/store/sqlitestore"
	"github.com/rheo-go/rheo/store/sqlitestore/sqlitestoretest"
)

func TestHandler(t *testing.T) {
	job := Welcome.New("bob", Message{To: "bob@example.org"})
	result := rheotest.Handle(t, rheo.Route(Welcome.Handle(sendWelcome)), job)
	if result.Err != nil || result.JobResult != "sent to bob@example.org" {
		t.Errorf("got %v, with the result %q", result, result.JobResult)
	}
}

func TestQueue(t *testing.T) {
	ctx := t.Context()
	client, db := sqlitestoretest.New(t, "sqlite")
	mail, err := jobs.Open(ctx, client, sqlitestore.NewTransactor(db), "mail", nil)
	if err != nil {
		t.Fatal(err)
	}
	id, _, err := mail.Insert(ctx, Welcome.New("bob", Message{To: "bob@example.org"}), 0)
	if err != nil {
		t.Fatal(err)
	}
	handler := rheo.Route(Welcome.Handle(sendWelcome))
	if _, err := mail.NewConsumer(handler, nil).Drain(ctx); err != nil {
		t.Fatal(err)
	}
	job, err := mail.Get(ctx, id)
	if err != nil || job.Status != jobs.Succeeded {
		t.Errorf("got %+v, %v", job, err)
	}
}
