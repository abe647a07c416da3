# Builds the binaries, archives and Debian packages. deploy/release/build prepares the files under
# dist/stage, sets the environment variables and runs goreleaser; use make release.
version: 2
project_name: rhumb
dist: dist/goreleaser
# Snapshot mode needs no tag and publishes nothing.
snapshot:
  version_template: "{{ .Env.VERSION }}"
# The build script writes one file of checksums, which also covers the image and the chart.
checksum:
  disable: true

builds:
  - main: ./cmd/rhumb
    targets: [TARGETS] # replaced by the build script, because goreleaser allows no template here
    env: [CGO_ENABLED=0]
    flags: [-trimpath]
    ldflags:
      - -s -w
      - -X github.com/rhumb-lb/rhumb/cmd/internal/daemon/telemetry.releaseVersion=v{{ .Version }}
      - -X github.com/rhumb-lb/rhumb/cmd/internal/daemon/telemetry.releaseRevision={{ .Env.REVISION }}
    mod_timestamp: "{{ .Env.SOURCE_DATE_EPOCH }}"

archives:
  - name_template: rhumb_{{ .Version }}_{{ .Os }}_{{ .Arch }}
    wrap_in_directory: true
    builds_info: &info {owner: root, group: root, mtime: "{{ .Env.COMMIT_DATE }}"}
    files:
      - {src: dist/stage/archive, dst: ., info: *info}

nfpms:
  - formats: [deb]
    file_name_template: rhumb_{{ .Version }}_{{ .Arch }}
    maintainer: The Rhumb Authors
    homepage: https://github.com/rhumb-lb/rhumb
    license: Apache-2.0
    section: net
    description: |-
      global traffic director for LLM inference
      An agent in each region proxies requests to inference servers, and
      directors send clients to a region by DNS or HTTP redirect.
    dependencies: [ca-certificates, systemd | systemd-standalone-sysusers | systemd-sysusers]
    mtime: "{{ .Env.COMMIT_DATE }}"
    contents:
      - {src: dist/stage/etc/*.yaml, dst: /etc/rhumb/, type: config|noreplace}
      - {src: deploy/release/debian/*.service, dst: /usr/lib/systemd/system/}
      - {src: deploy/release/debian/rhumb-mirror.timer, dst: /usr/lib/systemd/system/rhumb-mirror.timer}
      - {src: deploy/release/debian/sysusers.conf, dst: /usr/lib/sysusers.d/rhumb.conf}
      - {src: deploy/alerts/*.yaml, dst: /usr/share/rhumb/alerts/}
      - {src: deploy/dashboards/*.json, dst: /usr/share/rhumb/dashboards/}
      - {src: dist/stage/archive, dst: /usr/share/doc/rhumb, type: tree}
      - {src: LICENSE, dst: /usr/share/doc/rhumb/copyright}
    scripts:
      postinstall: deploy/release/debian/postinst
      preremove: deploy/release/debian/prerm
      postremove: deploy/release/debian/postrm
