# Jobs and a node whose own configuration writes a default, or repeats itself in a variable. A restore gives the only
# node a file that differs from the cluster's value.
plain_ids: true
files:
  config.yaml: |
    storage: {data_dir: data/first}
    web: {public: true}
    payouts:
      currency: EUR
      pool: 1000
      payer_name: Community Network
      payer_iban: DE89370400440532013000
      paypal_decimal_comma: true
  treasurer.yaml: |
    payouts: {paypal_decimal_comma: false}
  plan.yaml: |
    payouts: {currency: EUR, pool: 700.50}
  fleet.csv: |
    name,url,owner,account
    a,http://127.0.0.1/a,Ann,DE02120300000000202051
    p,http://127.0.0.1/p,Pia,pia@example.org
steps:
  apply the sheet: fleet apply fleet.csv
  lower the pool: plan set plan.yaml
  install the next release: upgrade
  December ends: until 2027-01-02
  pay with the treasurer's file: payout Dec --period 2026-12 --paypal dec.csv --config treasurer.yaml
  January ends: until 2027-02-02
  pay with a repeated variable: SUPER_NODE_PAYOUTS__POOL=1000 payout Jan --period 2027-01 --sepa jan.xml
  read the public data: get /api/v1/public | services:name
  back up: backup data/all.backup
  use the private directory: edit config.yaml data/first data/second
  make the node private: "edit config.yaml 'public: true' 'public: false'"
  restore: restore data/all.backup
  read it from the private node: get /api/v1/public | services:name
