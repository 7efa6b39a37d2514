# Build from a checkout: docker build -f examples/invoicing/Dockerfile -t invoicing .

# This stage packs tsoracle, and writes the package.json that your own project already has.
FROM node:26-bookworm-slim AS package
WORKDIR /checkout
COPY . .
RUN npm ci --ignore-scripts --no-audit --no-fund && mkdir /app && npm pack --pack-destination /app
WORKDIR /app
RUN echo '{ "type": "module" }' >package.json \
    && npm install --ignore-scripts --no-audit --no-fund ./tsoracle-*.tgz $(node -p ' \
        const versions = require("/checkout/package.json").devDependencies; \
        ["zod", "pg"].map((name) => `${name}@${versions[name]}`).join(" ")')

FROM node:26-bookworm-slim
# With tini as process 1, a SIGTERM during startup is not lost.
RUN apt-get update && apt-get install -y --no-install-recommends tini \
    && rm -rf /var/lib/apt/lists/* \
    && install -d -o 10001 -g 10001 /data /archive
COPY --from=package /app /app
# Node runs TypeScript as it is.
COPY examples/invoicing/main.ts examples/invoicing/service.ts examples/invoicing/reports.ts /app/
RUN install -m 755 /app/node_modules/tsoracle/deploy/docker/entrypoint.sh /usr/local/bin/
# The command must come from the installation that the application imports.
ENV PATH=/app/node_modules/.bin:$PATH NODE_ENV=production TSORACLE_APP=/app/main.ts

USER 10001:10001
WORKDIR /data
VOLUME /data
EXPOSE 50551 51001 9551
HEALTHCHECK --interval=10s --timeout=5s --start-period=10m \
    CMD xargs -0 -a /proc/1/cmdline entrypoint.sh health-check || exit 1
ENTRYPOINT ["/usr/bin/tini", "--", "entrypoint.sh"]
