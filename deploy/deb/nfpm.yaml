# The .deb package. tools/dist.sh sets the variables; ARCHIVE is the directory of the platform's archive.
name: paceline
version: ${DEB_VERSION}
version_schema: none
arch: ${DEB_ARCH}
platform: linux
section: admin
priority: optional
maintainer: The Paceline authors
homepage: https://github.com/pacelinehq/paceline
license: Apache-2.0
description: |
  cluster coordinator with autoscaling and load balancing
  Paceline keeps groups of processes or containers running on 3 to 50 machines,
  autoscales them, rolls out new versions and load-balances their traffic.
depends: [passwd]
recommends: [ca-certificates, iproute2, nftables, wireguard-tools]

scripts:
  postinstall: deploy/deb/postinst
  preremove: deploy/deb/prerm
  postremove: deploy/deb/postrm

contents:
  - {src: "${ARCHIVE}/paceline", dst: /usr/bin/paceline, expand: true}
  - {src: "${ARCHIVE}/paceline.service", dst: /usr/lib/systemd/system/paceline.service, expand: true}
  - {src: "${ARCHIVE}/systemd/paceline.tmpfiles", dst: /usr/lib/tmpfiles.d/paceline.conf, expand: true}
  - {src: "${ARCHIVE}/systemd/root.conf", dst: /usr/share/paceline/root.conf, expand: true}
  # It may come to hold an invitation, and only systemd reads it.
  - {src: deploy/deb/paceline.env, dst: /etc/paceline/paceline.env, type: config|noreplace, file_info: {mode: 0600}}

  - {src: "${ARCHIVE}/completions/paceline.bash", dst: /usr/share/bash-completion/completions/paceline, expand: true}
  - {src: "${ARCHIVE}/completions/paceline.zsh", dst: /usr/share/zsh/vendor-completions/_paceline, expand: true}
  - {src: "${ARCHIVE}/completions/paceline.fish", dst: /usr/share/fish/vendor_completions.d/paceline.fish, expand: true}

  - {src: "${ARCHIVE}/LICENSE", dst: /usr/share/doc/paceline/copyright, expand: true}
  - {src: "${ARCHIVE}/THIRD_PARTY_LICENSES", dst: /usr/share/doc/paceline/THIRD_PARTY_LICENSES, expand: true}
  - {src: "${ARCHIVE}/*.md", dst: /usr/share/doc/paceline/, expand: true}
  - {src: "${ARCHIVE}/docs", dst: /usr/share/doc/paceline/docs, type: tree, expand: true}
  - {src: "${ARCHIVE}/deploy", dst: /usr/share/doc/paceline/deploy, type: tree, expand: true}
