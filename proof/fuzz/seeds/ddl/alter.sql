CREATE TABLE t (id int unsigned, a varchar(9) DEFAULT 'x,)' COMMENT 'first', b enum('i''t', "k") /*!50000 NOT NULL*/, PRIMARY KEY (ID), KEY (a)) CHARSET=latin1
alter table test.t add c int first, drop a, add (e int not null, f int), algorithm = copy
ALTER TABLE t CHANGE id n int AFTER b, ADD `first` int AFTER c, RENAME COLUMN e TO z
SET STATEMENT x = 1 FOR ALTER TABLE t NOWAIT DROP PRIMARY KEY, ADD UNIQUE u (b), CONVERT TO CHARACTER SET utf8mb4
CREATE UNIQUE INDEX i ON t (n DESC, z)
