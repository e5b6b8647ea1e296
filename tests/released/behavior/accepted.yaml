# The results that differ from a release's on purpose. `why` says in one line why the old result was wrong.
# `now` has each step's new values, or the release whose result is the right one.

- why: It succeeded without writing the requested file.
  scenario: books
  releases: [0.10.0]
  now:
    reissue what has come back: {exit: 1}

- why: The bank refused the corrected file, because it had the first file's message id.
  scenario: books
  releases: [0.10.0]
  now:
    reissue:
      reissued.xml:
      - '2027-01-02'
      - DE89370400440532013000
      - Dec-F8C40E97587DC61F 444.44 Muller GmbH Bonn DE DE02120300000000202051 Payout Dec for 2026-12
      - sha256 1351a0c6524593e6

- why: Asked to pay Pia, it wrote a second file that pays Bob.
  scenario: books
  releases: [0.10.0]
  now:
    reuse the name for another owner: {exit: 1}

- why: It silently chose the stored pool, although the job's variable named another.
  scenario: books
  releases: [0.10.0]
  now:
    preview with the nodes' own variable: {exit: 2}

- why: The only record that an owner could verify had every other owner's id. 0.10.0 added this file.
  scenario: months
  releases: [0.9.0]
  now:
    write statements: 0.10.0

- why: It ignored the job's variable, and succeeded with other amounts.
  scenario: overrides
  releases: [0.10.0]
  now:
    pool: 0.9.0
    rate: 0.9.0
    rate without a pool: 0.9.0
    rate with three decimals: 0.9.0
    steps: 0.9.0
    minimum: 0.9.0
    basis: 0.9.0
    currency: 0.9.0
    decimals: 0.9.0
    measured time: 0.9.0
    pay what came in: 0.9.0
    pay a rate: 0.9.0
    export the rate later: 0.9.0

- why: It succeeded with a file that had the former account or token.
  scenario: overrides
  releases: [0.10.0]
  now:
    export over the wrong file: 0.9.0
    export with the corrected payer: 0.9.0
    export with a corrected token: 0.9.0

- why: It refused to repeat an idempotent command.
  scenario: overrides
  releases: [0.10.0]
  now:
    repeat the first export: 0.9.0

- why: Asked for a smaller pool, it wrote a file with shares of 1,000 EUR.
  scenario: overrides
  releases: [0.9.0, 0.10.0]
  now:
    export with another pool: {exit: 1}
    export with another variable: {exit: 1}

- why: It paid 2.50 EUR for what a German treasurer types for 2,500 EUR.
  scenario: overrides
  releases: [0.9.0]
  now:
    euros with three decimals: 0.10.0

- why: An edited or stale file changed the pay of a period that had already closed, and a dry run must match the payout.
  scenario: overrides
  releases: [0.9.0]
  now:
    pay January: 0.10.0
    preview with another file: 0.10.0

- why: It refused an ordinary amount of ETH.
  scenario: tokens
  releases: [0.10.0]
  now:
    three decimals in a variable: 0.9.0
    three decimals in the option: 0.9.0

- why: On every chain but Gnosis, it sent one coin for each dollar.
  scenario: tokens
  releases: [0.9.0, 0.11.0, 0.12.0, 0.13.0]
  now:
    dollars on Gnosis Chain: {exit: 1}

- why: It succeeded with a Safe file that had no payment, or that sent one ETH for each euro.
  scenario: tokens
  releases: [0.9.0, 0.10.0, 0.11.0, 0.12.0, 0.13.0]
  now:
    euros as coins beside PayPal: {exit: 1}

- why: It sent one ETH for each euro.
  scenario: tokens
  releases: [0.9.0]
  now:
    euros as coins: 0.10.0

- why: It lacked this command, which shows that --paid covers the file from before the upgrade.
  scenario: upgrade
  releases: [0.9.0]
  now:
    list the payments: 0.10.0

- why: It required permissions that these commands had not needed.
  scenario: users
  releases: [0.10.0]
  now:
    reporter reports: 0.9.0
    narrow user reports: 0.9.0
    reader previews: 0.9.0
    reporter undoes: 0.9.0
    narrow user pays: 0.9.0
    narrow user marks: 0.9.0

- why: It paid the pool that `plan set` had replaced, although its changelog says that the command asks to unset the variable.
  scenario: own_files
  releases: [0.11.0]
  now:
    pay with a repeated variable: {exit: 2}

- why: A copied row with a forgotten name made two services one, which was paid once.
  scenario: books
  releases: [0.10.0, 0.11.0, 0.12.0, 0.13.0]
  now:
    add a second check: {exit: 2}

- why: A copied row with a forgotten name made two services one, which was paid once.
  scenario: upgrade
  releases: [0.10.0, 0.11.0, 0.12.0, 0.13.0]
  now:
    use a name twice: {exit: 2}

- why: It ignored a column that may have held a check's option.
  scenario: upgrade
  releases: [0.9.0, 0.10.0]
  now:
    apply the unchanged dashes: {exit: 2}

- why: It ignored columns that may have held checks' options. The refused sheet no longer adds the service n.
  scenario: upgrade
  releases: [0.9.0]
  now:
    apply the unchanged sheet: {exit: 2}
    apply the longer sheet: {exit: 2}
    export the fleet:
      text:
      - name,url,owner,email,account,weight,id,group,status,text,within,cert,method,body,header,json,fresh,redirects,send
      - a,https://127.0.0.1/a,Ann,,DE02120300000000202051,1,a,,,,,,,,,,,,
      - b,https://127.0.0.1/b,Bob,,NL91ABNA0417164300,1,b,,,,,,,,,,$.height 5,,
      - p,https://127.0.0.1/p,Pia,,pia@example.org,1,p,,,,,,,,,,$.height 5,,
      - x,http://127.0.0.1/x,,,,1,x,,,,,,,,,,,,
      - y,http://127.0.0.1/y,,,,1,y,,,,,,,,,,,,
    pay January:
      total: '600.00'
      owners:
      - owner='Ann' amount='200.00' carried='0.00'
      - owner='Bob' amount='200.00' carried='0.00'
      - owner='Pia' amount='200.00' carried='0.00'
      - owner='service:x' amount='0.00' carried='400.00'
      - owner='service:y' amount='0.00' carried='400.00'
      jan.xml:
      - '2027-02-02'
      - DE89370400440532013000
      - Jan-3A43A31B1AFCDF0B 200.00 Ann DE02120300000000202051 Payout Jan for 2027-01
      - Jan-E1AC7D61548E59A9 200.00 Bob NL91ABNA0417164300 Payout Jan for 2027-01
      - sha256 46dc7ed5c205954e

- why: It succeeded with another pool than the job's variable named.
  scenario: own_files
  releases: [0.10.0]
  now:
    pay with a repeated variable: {exit: 2}

- why: It wrote a payment file that the books did not record.
  scenario: users
  releases: [0.9.0, 0.11.0, 0.12.0, 0.13.0]
  now:
    reader exports first: {exit: 1}

- why: It wrote a file with payments that were already paid.
  scenario: upgrade
  releases: [0.9.0, 0.10.0, 0.11.0, 0.12.0, 0.13.0]
  now:
    repeat the old export: {exit: 1}

- why: It claimed the points of a time that the pay plan pays too.
  scenario: months
  releases: [0.9.0, 0.10.0, 0.11.0, 0.12.0, 0.13.0]
  now:
    pay points: {exit: 1}
    repeat with another minimum: {exit: 1}
    mark the points: {exit: 1}
    list the payouts:
      payouts:
      - payout='Jan' state='paid' period='2027-01' total='1304.10' points=64200
      - payout='Dec' state='paid' period='2026-12' total='895.86' points=57200
      - payout='Wrong' state='undone' period='2026-12' total='9062.86' points=57200
