# $ payout Dec --sepa again.xml
repeat the file:
  exit: 0
  again.xml:
  - '2027-01-02'
  - DE89370400440532013000
  - Dec-3FF06E987A489E4A 300.00 Ann DE02120300000000202051 Payout Dec for 2026-12
  - Dec-3FF0437C1789DCC5 600.00 Bob NL91ABNA0417164300 Payout Dec for 2026-12
  - sha256 9c40bb43ba52f10f

# $ payout Dec --paid --on 2027-03-01
reject a day in the future:
  exit: 1

# $ payout Dec --paid --on 2027-01-04
mark December:
  exit: 0

# $ money balances --year 2026 --json
list last year:
  exit: 0
  owners:
  - owner='Ann' paid='0.00'
  - owner='Bob' paid='250.00'

# $ money balances --year 2027 --json
list this year:
  exit: 0
  owners:
  - owner='Ann' paid='300.00'
  - owner='Bob' paid='600.00'
