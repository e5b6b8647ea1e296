# Two months from a sheet to paid owners, with a correction and a new plan.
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
  fleet.csv: |
    name,url,owner,account,weight,group
    a,http://127.0.0.1/a,Ann Müller,DE02 1203 0000 0000 2020 51,40,north
    b,http://127.0.0.1/b,Bob,NL91ABNA0417164300,20,north
    p,http://127.0.0.1/p,Pia,pia@example.org,20,south
    w,http://127.0.0.1/w,Wes,0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed,10,south
    small,http://127.0.0.1/small,Sam,AT611904300234573201,1,south
    homeless,http://127.0.0.1/homeless,,,9,
steps:
  preview the sheet: fleet apply fleet.csv --dry-run --json | applied changes:kind,action,id
  apply the sheet: fleet apply fleet.csv
  apply it again: fleet apply fleet.csv --prune --json | applied changes
  export the fleet: fleet export exported.csv
  export over a file: fleet export exported.csv
  apply the export: fleet apply exported.csv --json | changes
  early December: until 2026-12-10
  an outage: until 2026-12-14 b p
  list what is down: fleet list --down --json | followers:id,health,owner
  preview the running period: payout Dec --period current --dry-run --json | state owners:owner,amount,carried
  pay too early: payout Dec --period 2026-12
  December ends: until 2027-01-02
  excuse before the payout: fleet excuse t-1 --follower p --from 2026-12-10T00:00Z --until 2026-12-12T00:00Z --reason switch
  report December: rewards --period 2026-12 --csv --xlsx rewards.xlsx | csv:10
  dry run with a file: payout Dec --period 2026-12 --dry-run --sepa dry.xml
  pay with a wrong pool: payout Wrong --period 2026-12 --pool 10000 --json | state total
  undo: payout Wrong --undo --json | state claims:follower,points
  reuse the undone name: payout Wrong --period 2026-12
  pay December: payout Dec --period 2026-12 --sepa dec.xml --paypal dec-paypal.csv --safe dec-safe.csv --xlsx dec.xlsx --json | state total carried remainder owners:owner,amount,carried payment_files.files:format,path,payments,total
  repeat the job: payout Dec --period 2026-12 --sepa dec.xml --paypal dec-paypal.csv --safe dec-safe.csv --csv | csv:10
  write statements: payout Dec --statements dec
  verify the record: verify dec/payout.json
  forge the record: edit dec/payout.json 1000.00 2000.00
  verify the forged record: verify dec/payout.json
  pay December twice: payout Again --period 2026-12
  mark December: payout Dec --paid --json | state
  mark it again: payout Dec --paid
  undo what is paid: payout Dec --undo
  mark an unknown payout: payout Unknown --paid
  back up: backup january.backup
  verify the backup: verify january.backup
  monitor: status
  raise the pool: "edit config.yaml 'pool: 1000' 'pool: 1200'"
  restart with the new pool: restart
  replace an account: edit fleet.csv NL91ABNA0417164300 BE68539007547034
  change a weight: edit fleet.csv example.org,20 example.org,30
  name an owner: edit fleet.csv homeless,,, homeless,Bob,,
  apply the edits: fleet apply fleet.csv --json | changes:kind,action,id
  early January: until 2027-01-20
  another outage: until 2027-01-23 a
  January ends: until 2027-02-02
  report January: rewards --period 2027-01 --json | state followers:follower,uptime_percent,points
  pay January: payout Jan --period 2027-01 --sepa jan.xml --execute-on 2027-02-05 --json | total carried_in owners:owner,amount,carried payment_files.left_out:owner,amount
  mark January: payout Jan --paid --json | state
  excuse after the payout: fleet excuse t-2 --group north --from 2027-01-20T00:00Z --until 2027-01-23T00:00Z --reason switch
  preview the back pay: payout Feb --period current --dry-run --json | corrections:period,follower,amount
  adjust points: cli REWARD ADJUST a 120 goodwill t-3 | text
  pay points: payout Points --min 500 --no-members --csv | csv:2
  repeat with another minimum: payout Points --min 1 --json | state claims:follower,points
  mark the points: payout Points --paid
  list the payouts: payouts --json | payouts:payout,state,period,total,points
