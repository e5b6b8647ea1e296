# The dates of payments. The data has payments that count on the day on which they were sent.
files:
  config.yaml: |
    database: {enabled: false}
    payouts: {currency: EUR, pool: 900, payer_name: Community Network, payer_iban: DE89370400440532013000}
  fleet.csv: |
    name,url,owner,account,weight
    a,http://127.0.0.1/a,Ann,DE02120300000000202051,1
    b,http://127.0.0.1/b,Bob,NL91ABNA0417164300,2
steps:
  apply the sheet: fleet apply fleet.csv
  give a bonus: money adjust bob 250 --reason disk --id t-1
  pay the bonus: payout Bonus --owed --sepa bonus.xml
  December ends: until 2027-01-02
  mark the bonus as sent last year: payout Bonus --paid --on 2026-12-30
  pay December: payout Dec --period 2026-12 --sepa dec.xml
  January ends: until 2027-02-02
  upgrade: upgrade
  repeat the file: payout Dec --sepa again.xml
  reject a day in the future: payout Dec --paid --on 2027-03-01
  mark December: payout Dec --paid --on 2027-01-04
  list last year: money balances --year 2026 --json | owners:owner,paid
  list this year: money balances --year 2027 --json | owners:owner,paid
