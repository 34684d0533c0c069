# Compiles Paceline inside a Go image, so that a fresh clone needs only Docker.
# Dockerfile.local builds the same image without a registry.

ARG GO_IMAGE=golang:1.27

FROM ${GO_IMAGE} AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
RUN make build && mkdir -p /rootfs/data/tmp /rootfs/keys /rootfs/etc/ssl/certs && cp /etc/ssl/certs/ca-certificates.crt /rootfs/etc/ssl/certs/
RUN cp LICENSE /rootfs/ && tools/licenses.sh >/rootfs/THIRD_PARTY_LICENSES

FROM scratch AS release
COPY --from=build --chown=65532:65532 /rootfs/ /
COPY --from=build /src/bin/paceline /paceline
USER 65532:65532
ENV PACELINE_DATA_DIR=/data TMPDIR=/data/tmp
VOLUME /data
EXPOSE 7700 7701 7702/tcp 7702/udp 7705 7706 7743 7780
HEALTHCHECK --interval=5s --timeout=3s --start-period=20s --retries=3 CMD ["/paceline", "health", "--ready"]
STOPSIGNAL SIGTERM
ENTRYPOINT ["/paceline"]
CMD ["agent"]
