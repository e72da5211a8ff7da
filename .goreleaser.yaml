# The archives of the rheo command. Run `make dist`, which prepares the version and the licence file.
version: 2
project_name: rheo

snapshot:
  version_template: '{{ trimprefix .Env.RHEO_VERSION "v" }}'

builds:
  - main: ./cmd/rheo
    goos: [linux, darwin, windows]
    goarch: [amd64, arm64]
    env: [CGO_ENABLED=0]
    flags: [-trimpath]
    ldflags:
      - -s -w -X github.com/rheo-go/rheo/cmd/rheo/internal/cli.version={{ .Env.RHEO_VERSION }}
    mod_timestamp: "{{ .CommitTimestamp }}"

archives:
  - formats: [tar.gz]
    format_overrides:
      - goos: windows
        formats: [zip]
    files:
      - LICENSE
      - CHANGELOG.md
      - src: .bin/THIRD_PARTY_LICENSES
        strip_parent: true

checksum:
  name_template: checksums.txt

# The release workflow uploads the archives.
release:
  disable: true
