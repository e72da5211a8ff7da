package pgstore

import (
	"context"
	"fmt"
	"regexp"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
)

// A few PostgreSQL settings break Rheo's guarantees without causing an error. With session_replication_role = replica,
// for example, triggers don't fire, so nothing checks a lease when the user commits. This file detects such settings,
// and storeparts.SettingsCheck decides whether to refuse them or warn.

// Advise returns a message, including the remedy, for each database setting that can break Rheo's guarantees. A new
// store, which has no streams yet, refuses to run with these settings; an existing one logs them at startup.
func (s *Store) Advise(ctx context.Context) ([]string, error) {
	found, err := s.store.findBadSettings(ctx)
	return storeparts.Texts(found), err
}

func (p *pgStore) findBadSettings(ctx context.Context) (found []storeparts.BadSetting, err error) {
	if err := p.begin(ctx); err != nil {
		return nil, err
	}
	settings := make(map[string]string)
	var mode pgx.QueryExecMode
	err = p.pool.withRetries(ctx, func(conn *pgx.Conn) (again bool, err error) {
		mode = conn.Config().DefaultQueryExecMode
		var name, value string
		if err := conn.QueryRow(ctx, "SELECT version()").Scan(&value); err != nil {
			return false, storeError(ctx, err, reading)
		}
		if strings.Contains(value, "CockroachDB") {
			return false, fmt.Errorf("%w: the server is CockroachDB, which lacks the deferred triggers and transaction IDs that Rheo needs; "+
				"use PostgreSQL", rheo.ErrUnsupported)
		}
		rows, _ := conn.Query(ctx, p.sql("server_settings")) // ForEachRow returns the error
		_, err = pgx.ForEachRow(rows, []any{&name, &value}, func() error { settings[name] = value; return nil })
		return false, storeError(ctx, err, reading)
	})
	if err != nil {
		return nil, err
	}
	addUnless := func(isGood bool, name, text string) {
		if !isGood {
			found = append(found, storeparts.BadSetting{Text: name + " is " + settings[name] + ": " + text})
		}
	}
	isUTF8 := settings["server_encoding"] == "UTF8"
	addUnless(isUTF8, "server_encoding", "the database cannot store all characters; create a database with ENCODING 'UTF8'")
	addUnless(!isUTF8 || settings["client_encoding"] == "UTF8", "client_encoding", "text gets corrupted; add client_encoding=UTF8 to the URL")
	addUnless(settings["session_replication_role"] != "replica", "session_replication_role",
		"triggers do not run, so AckTx can commit after another consumer has received the event; set it to origin")
	if mode == pgx.QueryExecModeExec || mode == pgx.QueryExecModeSimpleProtocol {
		const remedy = "without prepared statements, pgx cannot exchange all values; run ALTER ROLE CURRENT_USER SET "
		addUnless(strings.HasPrefix(settings["DateStyle"], "ISO"), "DateStyle", remedy+"DateStyle = ISO")
		addUnless(settings["bytea_output"] == "hex", "bytea_output", remedy+"bytea_output = hex")
		addUnless(settings["array_nulls"] == "on", "array_nulls", remedy+"array_nulls = on")
	}
	return found, nil
}

func (p *pgStore) hasStreams(ctx context.Context) (has bool, err error) {
	err = p.pool.withRetries(ctx, func(conn *pgx.Conn) (again bool, err error) {
		has, err = p.relationExists(ctx, conn, "streams")
		if has {
			err = conn.QueryRow(ctx, p.sql("has_streams")).Scan(&has)
		}
		return false, storeError(ctx, err, reading)
	})
	return has, err
}

// checkEncoding refuses a payload that wouldn't be read back unchanged. Without UTF8, PostgreSQL converts an escape
// such as \u00eb to the connection's encoding, but passes all other bytes through.
func (c *poolConn) checkEncoding(events ...rheo.Event) error {
	if !c.changesEscapes.Load() {
		return nil
	}
	for i := range events {
		for _, escape := range jsonEscape.FindAllString(string(events[i].Payload), -1) {
			if len(escape) > 2 && escape >= `\u0080` {
				return fmt.Errorf("%w: the database or the connection does not use UTF8, and would change %s in a payload; "+
					"write the character itself, or move to a database with UTF8", rheo.ErrRefused, escape)
			}
		}
	}
	return nil
}

var jsonEscape = regexp.MustCompile(`\\(u.{4}|.)`)
