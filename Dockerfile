# The rheo command, with CA certificates and without a shell. Time zones are compiled into the command.
# Run `make image`, or build this file after `make dist`, because it copies the command from dist/.
FROM scratch
ARG TARGETARCH
LABEL org.opencontainers.image.source="https://github.com/rheo-go/rheo" \
      org.opencontainers.image.description="The rheo command and its dashboard" \
      org.opencontainers.image.licenses="MIT"
COPY dist/image/ /
COPY --chmod=755 dist/rheo_linux_${TARGETARCH}_*/rheo /rheo
# The user is numeric so that Kubernetes can verify runAsNonRoot.
USER 65532:65532
WORKDIR /data
EXPOSE 7436
ENTRYPOINT ["/rheo"]
