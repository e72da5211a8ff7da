package cli

import (
	"context"
	"log/slog"

	"github.com/rheo-go/rheo/cmd/rheo/internal/database"
)

// openDatabase connects to a store's underlying database, for doctor and prove.
func openDatabase(ctx context.Context, r request, wrap database.WrapConn) (database.Database, error) {
	switch r.scheme {
	case "memory":
		return database.Memory(), nil
	case "file", "embedded":
		dir, err := r.findDirectory()
		if err != nil {
			return nil, err
		}
		return database.Files(dir), nil
	case "sqlite":
		l, err := parseSQLiteLocation(r)
		if err != nil {
			return nil, err
		}
		return database.SQLite(l.file, l.options, l.formatDataSource)
	case "postgres", "postgresql":
		config, options, err := parsePostgresURL(r)
		if err != nil {
			return nil, err
		}
		return database.Postgres(ctx, config, options, wrap)
	case "mysql":
		config, options, err := parseMySQLURL(r)
		if err != nil {
			return nil, err
		}
		return database.MySQL(config, mysqlIdleTime, options, wrap)
	case "mongodb", "mongodb+srv":
		config, name, options, err := parseMongoURL(r)
		if err != nil {
			return nil, err
		}
		return database.Mongo(config, name, options, wrap)
	case "redis", "rediss", "redis+cluster", "rediss+cluster":
		silenceRedisDriver()
		client, options, err := parseRedisURL(r)
		if err != nil {
			return nil, err
		}
		options.Logger = slog.New(slog.DiscardHandler)
		return database.Redis(client, options, wrap), nil
	}
	return nil, usagef("%s: cannot be checked", r.scheme)
}
