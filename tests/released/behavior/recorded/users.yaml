# $ fleet apply fleet.csv --config editor.yaml
editor applies the sheet:
  exit: 0

# $ fleet apply fleet.csv --config cashier.yaml
cashier applies the sheet:
  exit: 1

# $ rewards --period 2026-12 --config reporter.yaml --json
reporter reports:
  exit: 0
  followers:
  - follower='a' points=24800
  - follower='b' points=12400
  - follower='p' points=12400
  - follower='w' points=6200

# $ rewards --period 2026-12 --config narrow.yaml
narrow user reports:
  exit: 0

# $ payout Dec --period 2026-12 --dry-run --config reader.yaml --json
reader previews:
  exit: 0
  total: '999.99'

# $ payout Dec --period 2026-12 --config reader.yaml
reader pays:
  exit: 1

# $ payout Wrong --period 2026-11 --config cashier.yaml --pool 1000
cashier pays by mistake:
  exit: 0

# $ payout Wrong --undo --config reporter.yaml --yes
reporter undoes:
  exit: 0

# $ payout Wrong --undo --config cashier.yaml
cashier undoes:
  exit: 0

# $ payout Dec --period 2026-12 --config cashier.yaml --json
cashier pays:
  exit: 0
  total: '999.99'

# $ payout Dec --sepa reader.xml --config reader.yaml
reader exports first:
  exit: 1

# $ payout Dec --paid --config reader.yaml
reader marks:
  exit: 1

# $ payout Dec --sepa dec.xml --config cashier.yaml
cashier exports:
  exit: 0
  dec.xml:
  - '2027-01-02'
  - DE89370400440532013000
  - Dec-C776E99FA47EE698 222.22 Bob NL91ABNA0417164300 Payout Dec for 2026-12
  - Dec-F8C40E97587DC61F 444.44 Ann Muller DE02120300000000202051 Payout Dec for 2026-12
  - sha256 90a1b1f4f285369d

# $ payout Dec --paid --config cashier.yaml
cashier marks:
  exit: 0

# $ payouts --config reporter.yaml --json
reporter lists:
  exit: 0
  payouts:
  - payout='Dec' state='paid'
  - payout='Wrong' state='undone'

# $ SUPER_NODE_PAYOUTS__RATE=2 payout Jan --period 2027-01 --sepa jan.xml --config narrow.yaml
narrow user pays:
  exit: 0
  jan.xml:
  - '2027-02-02'
  - DE89370400440532013000
  - Jan-E1AC7D61548E59A9 40.00 Bob NL91ABNA0417164300 Payout Jan for 2027-01
  - Jan-7B52ACFEA92265B3 80.00 Ann Muller DE02120300000000202051 Payout Jan for 2027-01
  - sha256 52c722fbff7ae98b

# $ payout Jan --paid --config narrow.yaml
narrow user marks:
  exit: 0
