# Jobs that set the plan or the payer's details by an option, a variable or an edited file.
plain_ids: true
files:
  config.yaml: |
    payouts:
      currency: EUR
      pool: 1000
      minimum: 20
      payer_name: Community Network
      payer_iban: DE89370400440532013000
      token: "0x1aBaEA1f7C830bD89Acc67eC4af516284b1bC33c"
  other.yaml: |
    payouts: {currency: EUR, pool: 700}
  fleet.csv: |
    name,url,owner,account,weight,group
    a,http://127.0.0.1/a,Ann Müller,DE02 1203 0000 0000 2020 51,40,north
    b,http://127.0.0.1/b,Bob,NL91ABNA0417164300,20,north
    p,http://127.0.0.1/p,Pia,pia@example.org,20,south
    w,http://127.0.0.1/w,Wes,0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed,10,south
steps:
  apply the sheet: fleet apply fleet.csv
  an outage: until 2026-12-05 b
  December ends: until 2027-01-02
  pool: SUPER_NODE_PAYOUTS__POOL=400 payout Dec --period 2026-12 --dry-run --json | total
  option beats variable: SUPER_NODE_PAYOUTS__POOL=400 payout Dec --period 2026-12 --pool 2,500 --dry-run --json | budget
  rate: SUPER_NODE_PAYOUTS__RATE=2 payout Dec --period 2026-12 --dry-run --json | total
  rate without a pool: SUPER_NODE_PAYOUTS__RATE=20 SUPER_NODE_PAYOUTS__POOL=null payout Dec --period 2026-12 --dry-run --json | total
  rate with three decimals: SUPER_NODE_PAYOUTS__RATE=1.125 payout Dec --period 2026-12 --dry-run --json | total
  steps: SUPER_NODE_PAYOUTS__STEPS='{"95":1}' payout Dec --period 2026-12 --dry-run --json | services:follower,factor
  minimum: SUPER_NODE_PAYOUTS__MINIMUM=150 payout Dec --period 2026-12 --dry-run --json | total
  basis: SUPER_NODE_PAYOUTS__BASIS=points payout Dec --period 2026-12 --dry-run --json | plan.basis
  currency: SUPER_NODE_PAYOUTS__CURRENCY=JPY payout Dec --period 2026-12 --dry-run --json | total
  decimals: SUPER_NODE_PAYOUTS__DECIMALS=0 payout Dec --period 2026-12 --dry-run --json | total
  measured time: SUPER_NODE_PAYOUTS__MIN_MEASURED_PERCENT=99 payout Nov --period 2026-11 --dry-run --json | plan.min_measured_percent
  euros with three decimals: payout Dec --period 2026-12 --pool 2.500 --dry-run --json | budget
  preview with another file: payout Dec --period 2026-12 --config other.yaml --dry-run --json | budget
  pay what came in: SUPER_NODE_PAYOUTS__POOL=400 payout Income --period 2026-12 --sepa income.xml
  repeat that job: SUPER_NODE_PAYOUTS__POOL=400 payout Income --period 2026-12 --sepa income.xml
  undo it: SUPER_NODE_PAYOUTS__POOL=400 payout Income --undo --yes
  pay a rate: SUPER_NODE_PAYOUTS__RATE=20 SUPER_NODE_PAYOUTS__POOL=null payout Rate --period 2026-12 --json --yes | total
  export the rate later: payout Rate --paypal rate.csv
  undo the rate: payout Rate --undo --yes
  pay December: payout Dec --period 2026-12 --sepa dec.xml --safe dec.csv --yes
  preview a paid period with another file: payout Dec --period 2026-12 --config other.yaml --dry-run --json | budget
  list with another pool: payout Dec --period 2026-12 --pool 400 --json | state budget
  export with another pool: payout Dec --period 2026-12 --pool 400 --paypal 400.csv
  export with another variable: SUPER_NODE_PAYOUTS__POOL=300 payout Dec --period 2026-12 --paypal 300.csv
  export for a later day: payout Dec --sepa later.xml --execute-on 2027-01-08
  repeat the first export: payout Dec --period 2026-12 --sepa dec.xml --safe dec.csv
  correct the payer: edit config.yaml DE89370400440532013000 BE68539007547034
  export over the wrong file: payout Dec --sepa later.xml --execute-on 2027-01-08
  export with the corrected payer: payout Dec --sepa corrected.xml
  export with a corrected token: SUPER_NODE_PAYOUTS__TOKEN=0xfB6916095ca1df60bB79Ce92cE3Ea74c37c5d359 payout Dec --safe corrected.csv
  mark December: payout Dec --paid
  January ends: until 2027-02-02
  raise the pool for February: "edit config.yaml 'pool: 1000' 'pool: 1200'"
  restart with the new pool: restart
  pay January: payout Jan --period 2027-01 --json | budget
