module github.com/rheo-go/rheo/internal/tests/costtest

go 1.26.0

require (
	github.com/jackc/pgx/v5 v5.13.0
	github.com/mattn/go-sqlite3 v1.14.53
	github.com/redis/go-redis/v9 v9.22.0
	github.com/rheo-go/rheo v0.0.0-20270110132918-1e8a32eabfa3
	github.com/rheo-go/rheo/store/filestore v0.0.0-20270110132918-1e8a32eabfa3
	github.com/rheo-go/rheo/store/pgstore v0.0.0-20270110132918-1e8a32eabfa3
	go.mongodb.org/mongo-driver/v2 v2.10.0
	go.uber.org/goleak v1.3.0
)

require (
	filippo.io/edwards25519 v1.2.0 // indirect
	github.com/cespare/xxhash/v2 v2.3.0 // indirect
	github.com/go-logr/logr v1.4.4 // indirect
	github.com/go-logr/stdr v1.2.2 // indirect
	github.com/go-sql-driver/mysql v1.11.0 // indirect
	github.com/google/uuid v1.6.0 // indirect
	github.com/klauspost/compress v1.20.3 // indirect
	github.com/xdg-go/scram v1.4.0 // indirect
	github.com/xdg-go/stringprep v1.0.4 // indirect
	github.com/youmark/pkcs8 v0.0.0-20240726163527-a2c0da244d78 // indirect
	go.opentelemetry.io/auto/sdk v1.2.1 // indirect
	go.opentelemetry.io/otel v1.46.0 // indirect
	go.opentelemetry.io/otel/metric v1.46.0 // indirect
	go.opentelemetry.io/otel/sdk v1.46.0 // indirect
	go.opentelemetry.io/otel/trace v1.46.0 // indirect
	go.uber.org/atomic v1.12.0 // indirect
	golang.org/x/crypto v0.62.0 // indirect
)

require (
	github.com/jackc/pgpassfile v1.0.0 // indirect
	github.com/jackc/pgservicefile v0.0.0-20240606120523-5a60cdf6a761 // indirect
	github.com/jackc/puddle/v2 v2.2.3 // indirect
	github.com/rheo-go/rheo/rheootel v0.0.0-20270110132918-1e8a32eabfa3
	github.com/rheo-go/rheo/store/mongostore v0.0.0-20270110132918-1e8a32eabfa3
	github.com/rheo-go/rheo/store/mysqlstore v0.0.0-20270110132918-1e8a32eabfa3
	github.com/rheo-go/rheo/store/redisstore v0.0.0-20270110132918-1e8a32eabfa3
	go.etcd.io/bbolt v1.5.0 // indirect
	go.opentelemetry.io/otel/sdk/metric v1.46.0
	golang.org/x/sync v0.25.0 // indirect
	golang.org/x/sys v0.51.0 // indirect
	golang.org/x/text v0.45.0 // indirect
)

replace github.com/rheo-go/rheo => ../../..

replace github.com/rheo-go/rheo/store/filestore => ../../../store/filestore

replace github.com/rheo-go/rheo/store/pgstore => ../../../store/pgstore

replace github.com/rheo-go/rheo/store/redisstore => ../../../store/redisstore

replace github.com/rheo-go/rheo/store/mongostore => ../../../store/mongostore

replace github.com/rheo-go/rheo/store/mysqlstore => ../../../store/mysqlstore

replace github.com/rheo-go/rheo/rheootel => ../../../rheootel
