# `make release` runs GoReleaser through scripts/packages.sh, which sets the version and the architectures.
version: 2
project_name: tagma

before:
  hooks: [scripts/completions.sh, scripts/man.sh, "scripts/changelog.sh {{ .Version }}"]

builds:
  - main: ./cmd/tagma
    env: [CGO_ENABLED=0]
    flags: [-trimpath, -buildvcs=true]
    ldflags: [-s -w] # the Go toolchain records the commit
    goos: [linux]
    goarch: [amd64, arm64]
    mod_timestamp: "{{ .CommitTimestamp }}"

archives:
  - formats: [tar.gz]
    wrap_in_directory: true
    files:
      - LICENSE
      - "*.md"
      - docs
      - deploy
      - {src: bin/completions/*, dst: completions}
      - {src: bin/man/*, dst: man/man1}

nfpms:
  - formats: [deb]
    description: |-
      Byzantine-fault-tolerant key-value store with an etcd-compatible API
      A group of 3f+1 nodes keeps its data correct while f of them fail or lie.
      This package has the tagma program, and systemd units for nodes, a gateway
      and scheduled backups.
    homepage: https://github.com/tagma-db/tagma
    maintainer: The Tagma project <maintainers@users.noreply.tagma.example>
    section: database
    recommends: [ca-certificates] # for backups to S3; a dependency would make dpkg -i fail without it
    deb:
      lintian_overrides:
        - statically-linked-binary [usr/bin/tagma] # one binary serves all distributions and the image
        # The administrator enables the units, and deb-systemd-helper disables only those that it has enabled itself.
        - maintainer-script-calls-systemctl [prerm:*]
    scripts:
      postinstall: deploy/debian/postinst
      preremove: deploy/debian/prerm
      postremove: deploy/debian/postrm
    contents:
      - {src: deploy/debian/copyright, dst: /usr/share/doc/tagma/copyright}
      - {src: bin/changelog.gz, dst: /usr/share/doc/tagma/changelog.gz}
      - {src: "*.md", dst: /usr/share/doc/tagma/}
      - {src: docs, dst: /usr/share/doc/tagma/docs, type: tree}
      - {src: deploy, dst: /usr/share/doc/tagma/deploy, type: tree}
      - {src: bin/man/*, dst: /usr/share/man/man1/}
      - {src: bin/completions/tagma.bash, dst: /usr/share/bash-completion/completions/tagma}
      - {src: bin/completions/tagma.zsh, dst: /usr/share/zsh/vendor-completions/_tagma}
      - {src: bin/completions/tagma.fish, dst: /usr/share/fish/vendor_completions.d/tagma.fish}
      - {src: deploy/systemd/*.service, dst: /usr/lib/systemd/system/}
      - {src: deploy/systemd/*.timer, dst: /usr/lib/systemd/system/}
      - {src: deploy/systemd/sysusers.conf, dst: /usr/lib/sysusers.d/tagma.conf}
      - {src: deploy/systemd/*.yaml, dst: /etc/tagma/, type: config}
      - {src: deploy/debian/needrestart.conf, dst: /etc/needrestart/conf.d/tagma.conf, type: config}
      - {src: deploy/debian/logrotate.conf, dst: /etc/logrotate.d/tagma, type: config}
      - {src: deploy/nginx/tagma.conf, dst: /usr/share/tagma/nginx.conf}
      - {src: deploy/prometheus/alerts.yml, dst: /usr/share/tagma/alerts.yml}
      - {src: deploy/grafana/dashboard.json, dst: /usr/share/tagma/dashboard.json}

release:
  disable: true
