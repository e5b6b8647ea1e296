# Corrections, settings and reports. The data has closed days in a snapshot, and a payout record of version 3.
plain_ids: true
files:
  config.yaml: |
    database: {enabled: false}
    payouts: {currency: EUR, pool: 900, payer_name: Community Network, payer_iban: DE89370400440532013000}
  fleet.csv: |
    name,url,owner,account,weight
    a,http://127.0.0.1/a,Ann,DE02120300000000202051,1
    b,http://127.0.0.1/b,Bob,other:cash,1
steps:
  apply the sheet: fleet apply fleet.csv
  an outage in December: until 2026-12-10 b
  December ends: until 2027-01-02
  correct December: fleet correct t-1 --follower a --period 2026-12 --weight 2 --reason typo
  pay December: payout Dec --period 2026-12 --sepa dec.xml --statements dec
  mark December: payout Dec --paid
  an outage in January: until 2027-01-08 b
  January ends: until 2027-02-02
  take a snapshot: cli RAFT SNAPSHOT
  upgrade: upgrade
  read the daily totals: get /api/v1/followers/b | recent_uptime:days,uptime_percent,unmeasured_percent
  verify the record: verify dec/payout.json
  reopen a payment: money reopen Dec-39A17B448D9F0243 --reason unsent
  list the year's payments: money payments --year 2027 --csv --xlsx 2027.xlsx | csv:7
  list the year's entries: money entries ann --year 2027 --csv | csv:9
  set the pool: settings set payouts.pool 600 --json | key value source
  show the pool: settings show payouts.pool --json | settings:key,value,source
  set a key that is not shared: settings set storage.fsync true
  correct a paid period: fleet correct t-2 --follower b --period 2026-12 --weight 2 --reason typo
  correct January: fleet correct t-3 --follower b --period 2027-01 --weight 3 --reason typo --json | effects:period,before,after
  edit a weight: edit fleet.csv 2051,1 2051,2
  correct with the sheet: fleet apply fleet.csv --from-period 2027-01 typo --json | changes:action,id
  excuse both outages: fleet excuse t-4 --follower b --from 2026-12-01T00:00Z --until 2027-01-09T00:00Z --reason switch
  preview the back pay: payout Back --owed --back-pay --dry-run --json | owners:owner,amount
  withdraw the excuse: fleet withdraw t-4 --reason mistake
  announce a service's window: fleet window t-5 --follower a --from 2027-02-03T00:00Z --for 1h --reason disk
  pay January: payout Jan --period 2027-01 --sepa jan.xml --json | owners:owner,amount
  invite a node without setup: invite-node
