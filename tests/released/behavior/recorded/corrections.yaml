# $ get /api/v1/followers/b
read the daily totals:
  exit: 0
  recent_uptime:
  - days=1
  - days=7 uptime_percent=100.0 unmeasured_percent=0.0
  - days=30 uptime_percent=86.21 unmeasured_percent=0.0
  - days=90 uptime_percent=75.0 unmeasured_percent=0.0

# $ verify dec/payout.json
verify the record:
  exit: 0

# $ money reopen Dec-39A17B448D9F0243 --reason unsent
reopen a payment:
  exit: 0

# $ money payments --year 2027 --csv --xlsx 2027.xlsx
list the year's payments:
  exit: 0
  csv:
  - date,owner,name,amount,currency,state,account
  - 2027-02-02,Ann,Ann,664.28,EUR,exported,DE02120300000000202051
  - 2027-01-02,Bob,Bob,235.71,EUR,due,other:cash
  2027.xlsx: written

# $ money entries ann --year 2027 --csv
list the year's entries:
  exit: 0
  csv:
  - date,owner,name,amount,currency,debit,credit,kind,payout
  - 2027-01-01,Ann,Ann,664.28,EUR,opening,pending,opening,
  - 2027-01-02,Ann,Ann,664.28,EUR,pending,paid,paid,Dec
  - 2027-01-02,Ann,Ann,664.28,EUR,paid,pending,reopened,Dec

# $ settings set payouts.pool 600 --json
set the pool:
  exit: 0
  key: payouts.pool
  value: '600'
  source: settings set

# $ settings show payouts.pool --json
show the pool:
  exit: 0
  settings:
  - key='payouts.pool' value='600' source='settings set'

# $ settings set storage.fsync true
set a key that is not shared:
  exit: 2

# $ fleet correct t-2 --follower b --period 2026-12 --weight 2 --reason typo
correct a paid period:
  exit: 1

# $ fleet correct t-3 --follower b --period 2027-01 --weight 3 --reason typo --json
correct January:
  exit: 0
  effects:
  - period='2027-01' before='899.99' after='899.99'

# $ fleet apply fleet.csv --from-period 2027-01 typo --json
correct with the sheet:
  exit: 0
  changes:
  - action='change' id='a'

# $ fleet excuse t-4 --follower b --from 2026-12-01T00:00Z --until 2027-01-09T00:00Z --reason switch
excuse both outages:
  exit: 0

# $ payout Back --owed --back-pay --dry-run --json
preview the back pay:
  exit: 0
  owners:
  - owner='Bob' amount='64.29'

# $ fleet withdraw t-4 --reason mistake
withdraw the excuse:
  exit: 0

# $ fleet window t-5 --follower a --from 2027-02-03T00:00Z --for 1h --reason disk
announce a service's window:
  exit: 0

# $ payout Jan --period 2027-01 --sepa jan.xml --json
pay January:
  exit: 0
  owners:
  - owner='Ann' amount='407.29'
  - owner='Bob' amount='492.70'
  jan.xml:
  - '2027-02-02'
  - DE89370400440532013000
  - Jan-3A43A31B1AFCDF0B 407.29 Ann DE02120300000000202051 Payout Jan for 2027-01
  - sha256 782eccd494cc064e

# $ invite-node
invite a node without setup:
  exit: 1
