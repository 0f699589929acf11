name: shop
services:
  # Writes stamps and numbered rows, and notes at its start whether a confirmed row is missing.
  db:
    image: lab/box:1
    restart: always
    init: true
    volumes: ["rows:/data", "${RESULTS}:/results"]
    healthcheck:
      test: [CMD, sh, -c, "test ${PASSWORD} -a -s /data/rows"]
      interval: 1s
    command:
      - sh
      - -c
      - |
        echo "starts with ${PASSWORD}"
        count() { cat "$$1" 2>/dev/null | busybox wc -l; }
        [ $$(count /data/rows) -ge $$(count /results/confirmed) ] || echo "a row is missing" >/results/lost
        while read up rest </proc/uptime; do
          now=$${up%.*}$${up#*.}0000000
          echo $${start:=$$now} $$now >>/results/shop.stamps
          echo row >>/data/rows && busybox sync /data/rows && echo >>/results/confirmed
          sleep 0.05
        done
  migrate:
    image: lab/box:1
    command: [sh, -c, "echo migrated >/shared/schema"]
    volumes: ["./shared:/shared"]
    depends_on:
      db: {condition: service_healthy}
  web:
    image: lab/box:1
    restart: always
    init: true
    command: [sh, -c, "cat /shared/schema && ${WEB}"]
    volumes: ["./shared:/shared:ro"]
    depends_on:
      migrate: {condition: service_completed_successfully}
volumes:
  rows:
