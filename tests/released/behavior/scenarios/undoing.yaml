# Undoing and withdrawing. The data has own payment ids, and a correction that a payout includes in part.
files:
  config.yaml: |
    database: {enabled: false}
    payouts: {currency: EUR, pool: 900, payer_name: Community Network, payer_iban: DE89370400440532013000}
  fleet.csv: |
    name,url,owner,account,weight
    a,http://127.0.0.1/a,Ann,DE02120300000000202051,1
    b,http://127.0.0.1/b,Bob,NL91ABNA0417164300,1
steps:
  apply the sheet: fleet apply fleet.csv
  December ends: until 2027-01-02
  correct from December on: fleet correct t-1 --follower a --period 2026-12 --onward --weight 2 --reason typo
  pay December: payout Dec --period 2026-12 --sepa dec.xml
  January ends: until 2027-02-02
  give a bonus: money adjust bob 250 --reason disk --id t-2
  upgrade: upgrade
  repeat the file: payout Dec --sepa again.xml
  mark December: payout Dec --paid
  review the bonus: payout Jan --period 2027-01 --dry-run --json | changes:service,owners,amount
  undo the bonus: money undo t-2
  undo it again: money undo t-2
  preview the withdrawal: fleet withdraw t-1 --onward --reason mistake --dry-run --json | effects:period,basis,before,after
  withdraw the correction: fleet withdraw t-1 --follower a --onward --reason mistake
  pay January: payout Jan --period 2027-01 --sepa jan.xml --json | owners:owner,amount changes:service,amount
  give a bonus without an id: money adjust ann 10 --reason cable
  list the balances: money balances --json | owners:owner,owed,pending,paid
