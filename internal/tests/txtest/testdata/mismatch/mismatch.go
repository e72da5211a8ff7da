// Package mismatch must fail to compile on exactly the marked lines.
package mismatch

import (
	"context"
	"database/sql"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/pgstore"
)

type (
	order  struct{ Total int }
	refund struct{ Total int }
)

var (
	placed   = rheo.NewType[order]("placed")
	refunded = rheo.NewType[refund]("refunded")

	db     *sql.DB
	sqlTxs = rheo.NewTransactor(db, db.BeginTx, nil)
	pgxTxs = pgstore.NewTransactor(nil)

	billSQL func(context.Context, *sql.Tx, *rheo.Delivery, order) error
	billPgx func(context.Context, pgx.Tx, *rheo.Delivery, order) error
)

var (
	_ = placed.Handle(rheo.InTx(sqlTxs, billSQL))
	_ = placed.Handle(rheo.InTx(pgxTxs, billPgx))

	_ = refunded.Handle(rheo.InTx(sqlTxs, billSQL)) // wrong payload
	_ = refunded.Handle(rheo.InTx(pgxTxs, billPgx)) // wrong payload
	_ = placed.Handle(rheo.InTx(sqlTxs, billPgx))   // wrong transaction
)
