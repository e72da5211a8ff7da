package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"

	driver "go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/mongostore"
)

var mongoKind = storeKind{
	open: openMongo, printSchema: printMongoSchema, hasPayloadIndex: true, code: "mongostore.New(client.Database(name), nil)",
}

// Defaults, which the URL can override.
const (
	mongoDatabase = "rheo"
	mongoTimeout  = 10 * time.Second // for server selection
)

func openMongo(ctx context.Context, r request) (rheo.Store, func() error, error) {
	config, database, storeOptions, err := parseMongoURL(r)
	if err != nil {
		return nil, nil, err
	}
	client, err := driver.Connect(config)
	if err != nil {
		return nil, nil, usagef("%v", err)
	}
	s := mongostore.New(client.Database(database), storeOptions)
	return s, func() error {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), mongoTimeout)
		defer cancel()
		return errors.Join(s.Close(), client.Disconnect(ctx))
	}, nil
}

// parseMongoURL separates Rheo's parameters from the driver's. It can't use url.Parse, which rejects lists of hosts.
func parseMongoURL(r request) (config *options.ClientOptions, database string, storeOptions *mongostore.Options, err error) {
	place, query, _ := strings.Cut(r.url, "?")
	rest, ok := strings.CutPrefix(place, r.scheme+"://")
	user := ""
	hosts := rest
	if at := strings.LastIndexByte(rest, '@'); at >= 0 {
		user = rest[:at]
		hosts = rest[at+1:]
	}
	_, err = url.PathUnescape(user)
	if !ok || err != nil || strings.ContainsAny(user, "/#@") || strings.ContainsAny(query, "@#") || strings.Contains(hosts, "#") {
		// Don't return err, which may contain part of the password.
		return nil, "", nil, invalidURLError("mongodb://USER:PASSWORD@HOST:PORT/DATABASE")
	}
	storeOptions, query, err = parseMongoParameters(query)
	if err != nil {
		return nil, "", nil, err
	}
	storeOptions.PayloadIndex = r.payloadIndex
	_, database, hasSlash := strings.Cut(hosts, "/")
	if !hasSlash && query != "" {
		place += "/" // the driver requires a slash before the query
	}
	config = options.Client().SetServerSelectionTimeout(mongoTimeout).SetAppName("rheo").ApplyURI(place + "?" + query)
	if err := config.Validate(); err != nil {
		return nil, "", nil, usagef("%v", err)
	}
	if database == "" {
		return config, mongoDatabase, storeOptions, nil
	}
	if database, err = url.PathUnescape(database); err != nil {
		return nil, "", nil, usagef("the name of the database in the URL of the store: %v", err)
	}
	return config, database, storeOptions, nil
}

// parseMongoParameters extracts Rheo's parameters, and returns the rest of the query unchanged.
func parseMongoParameters(query string) (*mongostore.Options, string, error) {
	storeOptions := new(mongostore.Options)
	var others []string
	for pair := range strings.SplitSeq(query, "&") {
		name, escaped, _ := strings.Cut(pair, "=")
		if !strings.HasPrefix(name, "rheo_") {
			others = append(others, pair)
			continue
		}
		value, err := url.QueryUnescape(escaped)
		if err != nil {
			return nil, "", usagef("%s in the URL of the store: %v", name, err)
		}
		switch {
		case name == prefixParameter:
			storeOptions.Prefix = value
		case name == "rheo_change_stream" && (value == "on" || value == "off"):
			storeOptions.WithoutChangeStream = value == "off"
		case name == "rheo_change_stream":
			return nil, "", usagef("rheo_change_stream is %q, must be on or off", value)
		default:
			return nil, "", unknownParameterError(name, prefixParameter, "rheo_change_stream")
		}
	}
	return storeOptions, strings.Join(others, "&"), nil
}

// printMongoSchema returns a script for mongosh.
func printMongoSchema(r request) (string, error) {
	_, _, storeOptions, err := parseMongoURL(r)
	if err != nil {
		return "", err
	}
	indexes, err := mongostore.Indexes(storeOptions)
	if err != nil {
		return "", err
	}
	var text strings.Builder
	for _, index := range indexes {
		keys := make([]string, len(index.Keys))
		for i, key := range index.Keys {
			keys[i] = fmt.Sprintf("%q: 1", key.Key)
		}
		fmt.Fprintf(&text, "db.getCollection(%q).createIndex({%s}, {name: %q, unique: %t});\n",
			index.Collection, strings.Join(keys, ", "), index.Name, index.Unique)
	}
	schema := cmp.Or(storeOptions.Prefix, "rheo_") + "schema"
	fmt.Fprintf(&text, mongoVersionScript, schema)
	return text.String(), nil
}

// mongoVersionScript stores the same documents as EnsureSchema, which TestPrintedMongoSchema checks.
const mongoVersionScript = `db.getCollection(%[1]q).updateOne({"_id": "staging"}, {"$set": {"on": true}}, {upsert: true});
db.getCollection(%[1]q).updateOne({"_id": "version"}, {"$max": {"version": 3}}, {upsert: true});`
