# $ payout Dec --sepa again.xml
repeat the file:
  exit: 0
  again.xml:
  - '2027-01-02'
  - DE89370400440532013000
  - Dec-E5623F6DF1689543 600.00 Ann DE02120300000000202051 Payout Dec for 2026-12
  - Dec-E562D5B2AD4D2806 300.00 Bob NL91ABNA0417164300 Payout Dec for 2026-12
  - sha256 cc3ff65443842613

# $ payout Dec --paid
mark December:
  exit: 0

# $ payout Jan --period 2027-01 --dry-run --json
review the bonus:
  exit: 0
  changes:
  - owners=['Bob'] amount='250.00'

# $ money undo t-2
undo the bonus:
  exit: 0

# $ money undo t-2
undo it again:
  exit: 0

# $ fleet withdraw t-1 --onward --reason mistake --dry-run --json
preview the withdrawal:
  exit: 0
  effects:
  - period='2027-01' basis='closed' before='900.00' after='900.00'
  - period='2027-02' basis='at_best' before='900.00' after='900.00'
  - period='2027-03' basis='next' before='900.00' after='900.00'

# $ fleet withdraw t-1 --follower a --onward --reason mistake
withdraw the correction:
  exit: 0

# $ payout Jan --period 2027-01 --sepa jan.xml --json
pay January:
  exit: 0
  owners:
  - owner='Ann' amount='450.00'
  - owner='Bob' amount='450.00'
  changes:
  - service='a' amount='-150.00'
  jan.xml:
  - '2027-02-02'
  - DE89370400440532013000
  - Jan-305EC83B9B8CF7F8 450.00 Ann DE02120300000000202051 Payout Jan for 2027-01
  - Jan-305E96B6D94DFC09 450.00 Bob NL91ABNA0417164300 Payout Jan for 2027-01
  - sha256 a688fe8f00252cd4

# $ money adjust ann 10 --reason cable
give a bonus without an id:
  exit: 0

# $ money balances --json
list the balances:
  exit: 0
  owners:
  - owner='Ann' owed='10.00' pending='450.00' paid='600.00'
  - owner='Bob' owed='0.00' pending='450.00' paid='300.00'
