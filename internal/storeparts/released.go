package storeparts

import (
	"context"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/dbpool"
	"github.com/rheo-go/rheo/internal/rheohook"
)

// A user can upgrade the root module without the store's module. Only released versions of the stores call these
// functions.

// BeginHandlerTx is like [BeginTx], for one delivery and a transaction that cannot be aborted.
func BeginHandlerTx[P any](ctx context.Context, pool *P, d *rheo.Delivery, describe func() Pool, begin func() error) (release func(), err error) {
	return dbpool.LimiterOf(pool).Begin(ctx, rheohook.Funcs.HandlerOf(d), describe, begin)
}

// GuardHandlerTx calls run.
func GuardHandlerTx(_ []*rheo.Delivery, run func(noteEnded func(isAcked bool)) error) error {
	return run(func(bool) {})
}

// MarkTxEnded returns err.
func MarkTxEnded(err error) error { return err }
