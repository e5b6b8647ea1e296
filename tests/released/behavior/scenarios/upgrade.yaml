# An upgrade between two files of one payout. The columns from `connect` on are options of the checks and details of the owners.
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
    name,url,owner,account,fresh,connect,insecure,pin,check age,peers,payee name,owner city,owner country
    a,https://127.0.0.1/a,Ann,DE02120300000000202051,,127.0.0.2:22,yes,,,,Accounts dept.,Bonn,DE
    b,https://127.0.0.1/b,Bob,NL91ABNA0417164300,$.height 5,,no,abababababababababababababababababababababababababababababababab,,uplink,,,
    p,https://127.0.0.1/p,Pia,pia@example.org,$.height 5,,,,about 90d,uplink,,,
  dashes.csv: |
    name,url,connect
    x,http://127.0.0.1/x,127.0.0.2:22
    y,http://127.0.0.1/y,-
  twins.csv: |
    name,url
    x,http://127.0.0.1/x
    x,http://127.0.0.3/x
steps:
  apply the sheet: fleet apply fleet.csv
  apply a sheet with dashes: fleet apply dashes.csv
  December ends: until 2027-01-02
  pay December: payout Dec --period 2026-12 --sepa dec.xml --statements dec
  back up: backup old.backup
  install the next release: upgrade
  apply the unchanged sheet: fleet apply fleet.csv --json | changes:kind,id
  apply the unchanged dashes: fleet apply dashes.csv --json | changes:kind,id
  add a row: "edit fleet.csv p,https 'n,https://127.0.0.1/n,Ann,,,127.0.0.3:22,yes,,,,,,\np,https'"
  apply the longer sheet: fleet apply fleet.csv --json | changes:kind,id
  export the fleet: fleet export | text
  use a name twice: fleet apply twins.csv --dry-run
  verify the old record: verify dec/payout.json
  verify the old backup: verify old.backup
  export the other format: payout Dec --paypal dec.csv
  mark December: payout Dec --paid --json | state
  list the payments: money payments --json | payments:owner,amount,state
  repeat the old export: payout Dec --period 2026-12 --sepa dec.xml
  January ends: until 2027-02-02
  pay January: payout Jan --period 2027-01 --sepa jan.xml --json | total carried_in owners:owner,amount,carried
